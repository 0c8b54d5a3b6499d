// What the page itself says, in English and in Chinese. {0}, {1} … stand for what is filled in.

/** @typedef {"en" | "zh"} Lang */

const ENGLISH = {
  title: "Elections, step by step",
  intro: "Every step runs Quorate's production Raft and ZooKeeper code. Pause at any point, change the scenario, and share the result.",
  raft: "Raft", zookeeper: "ZooKeeper", lacks: "Raft extensions", playground: "Playground",
  begin: "Create your own cluster", lease: "Lease", paste: "Or paste a script", members: "Members", start: "Start", stories: "All stories", next_story: "Next story",
  bad_protocol: "Unknown protocol “{0}”: expected raft or zab.", no_commands: "The script has no commands. Add one, such as “cluster 3”, or clear the field.",
  term: "term {0}", epoch: "epoch {0}", of: "{0} of {1}",
  leads: "leads {0}", follows: "follows {0} in {1}", follows_still: "still follows {0} in {1}", alone: "has no leader in {0}", asks: "pre-candidate for {0}", stands: "candidate in {0}", looks: "LOOKING", looks_round: "LOOKING, round {0}",
  down: "is down", paused: "is paused in {0}",
  removed: "was removed", voteless: "non-voting", weight: "weight {0}", cut_off: "is isolated", reaches_only: "reaches only {0}", mute: "cannot send", deaf: "cannot receive",
  entries: "Log entry", transactions: "Transactions",
  log: "Log: {0} entries, {1} known to be committed", committed: "committed", uncommitted: "not known to be committed", unsynced: "not yet synced to disk",
  nobody: "No leader.", rules_who: "{0} leads {1}.", rules_vainly: "{0} leads {1}, but cannot commit.", stale: "Member {0} is stale and still acts as the leader of {1}.",
  few: "No quorum: only {0} of {1} voters are running.", unasked: "No election has started yet.", idle: "No election is in progress.", earlier_gone: "The previous leader is no longer active.",
  alone_now: "It reaches only {0} of {1} voters, including itself, so it cannot commit.", told_by: "member {0} {1}",
  votes_so_far: "Votes so far: {0} of {1}.", votes_unheard: "{0} of {1} have voted for it, but too few responses have arrived.", rivals: "Members {0} are competing candidates.", has_votes: "Votes for member {0}: {1} of {2}.",
  split: "Split vote: members {0} campaigned in term {1}, and none won a majority.",
  group: "Group {0}", groups_with: "It has a majority in groups {0}: {1} of {2} groups.", groups_lost: "It has a majority in only {0} of {1} groups, so it cannot commit.", weight_with: "Its quorum has weight {0} of {1}.", groups_few: "A majority is running in only {0} of {1} groups.",
  fell: "Member {0}, the leader of {1}, {2}.", is_down: "is down", is_paused: "is paused", is_back: "is running, but no longer leads", and: ", and ", semicolon: "; ", comma: ", ", stop: ". ", selves: "Each voter votes for itself.", votes_for: "member {0} votes for member {1}", vote_for: "members {0} vote for member {1}",
  step: "Step {0}", step_of: "Step {0} of {1}", back: "Back", next: "Next", next_case: "Next case", play: "Play", pause: "Pause", earlier: "Previous message", later: "Next message",
  steps: "All steps", with: "Compare", ending: "Result: {0}", said: "Event log", clock: "{0} ms",
  picture: "Members in a ring. {0}", lost_between: "A message from {0} to {1} was lost",
  key: "Legend", key_leader: "leader and follower", key_terms: "one colour per term", key_epochs: "one colour per epoch",
  key_stands: "candidate", key_looks: "LOOKING", key_asks: "pre-candidate", key_timer: "election timer", key_wait: "time left to wait for peers",
  key_vote: "voted for", key_message: "message in flight", key_lost: "lost message", key_cut: "link down", key_mute: "outgoing link down",
  key_down: "down", key_paused: "paused", key_removed: "removed", key_group: "group; ✓: has a majority",
  key_entry: "log entry of term 1", key_transaction: "transaction of epoch 1", key_committed: "known to be committed", key_unsynced: "not yet synced", key_empty: "new leader's no-op",
  key_read: "read through the log", key_change: "removes member 4", key_line: "leaders (below, not to scale)",
  key_click: "Click a member to select it, a link to cut it, or a message to deliver it.",
  change: "Edit from here", link: "Copy link", keep: "Save as file", script: "Copy as script", copied: "Copied.", kept: "Saved.", uncopied: "Cannot access the clipboard. Copy the text below:",
  broken: "Protocol invariant violated", ended: "Script stopped early",
  loading: "Loading …", gone: "quorate lab is not responding. Check that it is still running.",
  time: "Time", timer: "Next timer", timer_of: "Next timer (member {0}, {1} ms)", short: "100 ms", second: "1 s",
  messages: "Messages", none_flying: "None in flight.", all: "Deliver all", hop: "Deliver one hop", deliver: "Deliver", lose: "Drop", more: "and {0} more",
  member: "Member", write: "Write", value: "Value", pause_it: "Pause", resume: "Resume", kill: "Kill", crash: "Power off", restart: "Restart", isolate: "Isolate",
  wipe: "Wipe disk", transfer: "Make leader", links: "Links of {0}", cut: "Cut {0}–{1}", heal: "Heal {0}–{1}", heal_all: "Heal all links", add: "Add a member",
  command: "Script command", go: "Run", undo: "Undo",
  kept_note: "This file plays offline, without a server. To edit the scenario, run quorate lab and paste the script there.",
};

/** @type {Record<keyof typeof ENGLISH, string>} */
const CHINESE = {
  title: "一步步看懂选举",
  intro: "每一步都由 Quorate 正式发布的 Raft 和 ZooKeeper 代码决定。你可以停在任意时刻，做些改动，再分享给别人。",
  raft: "Raft", zookeeper: "ZooKeeper", lacks: "基本 Raft 的不足", playground: "演练场",
  begin: "从自己的集群开始", lease: "租约", paste: "或粘贴一段脚本", members: "成员数", start: "开始", stories: "全部故事", next_story: "下一个故事",
  bad_protocol: "未知协议“{0}”：应为 raft 或 zab。", no_commands: "脚本中没有命令。请添加命令（如“cluster 3”），或清空此栏。",
  term: "任期 {0}", epoch: "纪元 {0}", of: "{0}/{1}",
  leads: "{0} 的领导者", follows: "跟随成员 {0}（{1}）", follows_still: "仍在跟随成员 {0}（{1}）", alone: "没有跟随任何成员（{0}）", asks: "为{0} 征求支持", stands: "在{0} 请求投票", looks: "正在寻找领导者", looks_round: "正在寻找领导者（第 {0} 轮）",
  down: "已宕机", paused: "已暂停（{0}）",
  removed: "已被移除", voteless: "没有投票权", weight: "权重 {0}", cut_off: "已被隔离", reaches_only: "只能连通成员 {0}", mute: "发出的消息全部丢失", deaf: "收不到任何消息",
  entries: "日志编号", transactions: "事务",
  log: "日志：共 {0} 条，已知提交 {1} 条", committed: "已提交", uncommitted: "尚不知是否提交", unsynced: "尚未写入磁盘",
  nobody: "没有领导者。", rules_who: "成员 {0} 是{1} 的领导者。", rules_vainly: "成员 {0} 是{1} 的领导者，但什么都提交不了。", stale: "成员 {0} 还不知道，仍以为自己是{1} 的领导者。",
  few: "{1} 个有投票权的成员中只有 {0} 个在运行，没有过半。", unasked: "还没有成员请求投票。", idle: "现在没有成员请求投票。", earlier_gone: "以前的领导者都已不再领导。",
  alone_now: "但算上它自己，{1} 个有投票权的成员中只有 {0} 个保持联系，没有过半，所以它什么都提交不了。", told_by: "成员 {0} {1}",
  votes_so_far: "目前得到 {1} 票中的 {0} 票。", votes_unheard: "{1} 个成员中已有 {0} 个投给它，但它还没有收到足够的回复。", rivals: "成员 {0} 同时在请求投票。", has_votes: "成员 {0} 得到 {2} 票中的 {1} 票。",
  split: "成员 {0} 都在任期 {1} 请求过投票，但谁的得票都没有过半。",
  group: "第 {0} 组", groups_with: "它在第 {0} 组都得到过半支持：{2} 个组中的 {1} 个。", groups_lost: "但 {1} 个组中只有 {0} 个组过半支持它，所以它什么都提交不了。", weight_with: "支持它的成员共有权重 {0}，总权重是 {1}。", groups_few: "{1} 个组中只有 {0} 个组有过半成员在运行。",
  fell: "{1} 的领导者（成员 {0}）{2}。", is_down: "已宕机", is_paused: "已暂停", is_back: "正在运行，但已不再领导", and: "；", semicolon: "；", comma: "，", stop: "。", selves: "有投票权的成员都投给自己。", votes_for: "成员 {0} 投给成员 {1}", vote_for: "成员 {0} 投给成员 {1}",
  step: "第 {0} 步", step_of: "第 {0} 步，共 {1} 步", back: "上一步", next: "下一步", next_case: "下一种情形", play: "播放", pause: "暂停", earlier: "后退一条消息", later: "前进一条消息",
  steps: "所有步骤", with: "对比", ending: "结局：{0}", said: "成员说了什么", clock: "{0} ms",
  picture: "成员围成一圈。{0}", lost_between: "成员 {0} 发给成员 {1} 的消息丢失了",
  key: "图例", key_leader: "领导者和它的跟随者", key_terms: "每个任期一种颜色", key_epochs: "每个纪元一种颜色",
  key_stands: "正在请求投票", key_looks: "正在寻找领导者", key_asks: "先询问自己能否当选", key_timer: "离请求投票还剩多久", key_wait: "等待其他成员的剩余时间",
  key_vote: "投给了谁", key_message: "途中的消息", key_lost: "丢失的消息", key_cut: "消息无法通过", key_mute: "它发出的消息会丢失",
  key_down: "已宕机", key_paused: "已暂停", key_removed: "已被移除", key_group: "分组；✓ 表示过半在场",
  key_entry: "任期 1 的日志", key_transaction: "纪元 1 的事务", key_committed: "成员知道它已提交", key_unsynced: "尚未写入磁盘", key_empty: "领导者上任时的空日志",
  key_read: "经过日志的读取", key_change: "移除成员 4", key_line: "下方彩条：领导者（不按时间比例）",
  key_click: "点击成员可选中它，点击连接可切断它，点击消息可送达它。",
  change: "从这里改动", link: "复制链接", keep: "保存为文件", script: "复制为脚本", copied: "已复制。", kept: "已保存。", uncopied: "浏览器不允许复制。内容如下：",
  broken: "协议的承诺被打破", ended: "提前结束",
  loading: "正在加载……", gone: "quorate lab 没有响应，可能已经退出。",
  time: "时间", timer: "下一个定时器", timer_of: "下一个定时器（成员 {0}，{1} ms）", short: "100 ms", second: "1 s",
  messages: "消息", none_flying: "没有途中的消息。", all: "全部送达", hop: "只送达一跳", deliver: "送达", lose: "丢弃", more: "还有 {0} 条",
  member: "成员", write: "写入", value: "内容", pause_it: "暂停", resume: "继续", kill: "终止进程", crash: "断电", restart: "重新启动", isolate: "切断它的所有连接",
  wipe: "丢失磁盘", transfer: "让它领导", links: "{0} 的连接", cut: "切断 {0}–{1}", heal: "恢复 {0}–{1}", heal_all: "恢复所有连接", add: "增加成员",
  command: "任意脚本命令", go: "执行", undo: "撤销",
  kept_note: "这个文件无需服务器和网络即可播放。要改动其中的内容，请运行 quorate lab，再粘贴脚本。",
};

const REMEMBERED = "quorate-lab-language";
/** @type {Lang} */
let spoken = navigator.language.startsWith("zh") ? "zh" : "en";
try {
  const remembered = localStorage.getItem(REMEMBERED);
  if (remembered === "en" || remembered === "zh") spoken = remembered;
} catch {
  // A file may have no memory.
}

/** @returns {Lang} */
export function language() {
  return spoken;
}

/**
 * @param {Lang} lang
 * @param {boolean} remember
 */
export function speak(lang, remember) {
  spoken = lang;
  document.documentElement.lang = lang === "zh" ? "zh-Hans" : "en";
  if (!remember) return;
  try {
    localStorage.setItem(REMEMBERED, lang);
  } catch {
    // Then it is asked again next time.
  }
}

/**
 * @param {keyof typeof ENGLISH} key
 * @param {(string | number)[]} values
 */
export function say(key, ...values) {
  return (spoken === "zh" ? CHINESE : ENGLISH)[key].replace(/\{(\d)\}/g, (_, index) => String(values[index]));
}

/**
 * "1, 2 and 3"
 * @param {number[]} ids
 */
export function enumerate(ids) {
  return spoken === "zh" ? ids.join("、") : new Intl.ListFormat("en-GB").format(ids.map(String));
}

/**
 * In both languages.
 * @param {keyof typeof ENGLISH} key
 */
export function both(key) {
  return { en: ENGLISH[key], zh: CHINESE[key] };
}

/** Fills every element that names its words: `data-say` its text, `data-label` its label for screen readers. */
export function fillWords() {
  for (const element of document.querySelectorAll("[data-say]")) element.textContent = say(known(element.getAttribute("data-say")));
  for (const element of document.querySelectorAll("[data-label]")) element.setAttribute("aria-label", say(known(element.getAttribute("data-label"))));
}

/**
 * @param {string | null} key
 * @returns {keyof typeof ENGLISH}
 */
function known(key) {
  if (key === null || !(key in ENGLISH)) throw new Error(`there are no words for ${key}`);
  return /** @type {keyof typeof ENGLISH} */ (key);
}
