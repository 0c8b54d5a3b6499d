// Renders journal events in the page's language.
import { language } from "./words.js";

/**
 * Describes an event in the third person. Falls back to the member's own sentence.
 * @param {import("./film").RecordedEvent} recorded
 * @param {import("./film").Film["era"]} era
 * @returns {string}
 */
export function describeEvent({ event, text }, era) {
  const { term, leader, candidate, votes, rejections, voters } = event;
  const reason = event.reason ? describeReason(event.reason) : "";
  if (reason === null || term === null) return text;
  switch (event.kind) {
    case "leading":
      if (era === "epoch") {
        return localized(
          `it became leader once ${votes} of ${voters} voters had synced`,
          `${voters} 个有投票权的成员中有 ${votes} 个数据与它一致时，它开始领导`,
        );
      }
      return localized(
        `it won with the first ${votes} of ${voters} votes`,
        `收到 ${voters} 票中的 ${votes} 票时，它就当选了`,
      );
    case "election_ended":
      return localized(`it won with the first ${votes} of ${voters} votes`, `收到 ${voters} 票中的 ${votes} 票时，它当选`);
    case "campaigned":
      if (event.pre_vote) {
        return localized(
          `requests pre-votes for term ${term}: ${reason}`,
          `为任期 ${term} 征求支持：${reason}`,
        );
      }
      return localized(`requests votes in term ${term}: ${reason}`, `在任期 ${term} 请求投票：${reason}`);
    case "campaign_withdrawn":
      return localized(`yields to member ${candidate}, which ${reason}`, `让${reason}的成员 ${candidate} 参选`);
    case "campaign_lost":
      if (event.pre_vote) {
        return localized(
          `lost the pre-vote for term ${term}: ${rejections} of ${voters} members rejected it`,
          `在任期 ${term} 得不到支持：${voters} 个成员中有 ${rejections} 个拒绝`,
        );
      }
      return localized(
        `lost the election in term ${term}: ${rejections} of ${voters} members rejected it`,
        `在任期 ${term} 落选：${voters} 个成员中有 ${rejections} 个拒绝`,
      );
    case "stepped_down":
      if (era === "epoch") {
        return localized(
          `stepped down in epoch ${term}: ${reason}`,
          `在纪元 ${term} 退位：${reason}`,
        );
      }
      return localized(`stepped down in term ${term}: ${reason}`, `在任期 ${term} 退位：${reason}`);
    case "transfer_needed":
      return localized(`transfers leadership: ${reason}`, `移交领导权：${reason}`);
    case "leader_suspected":
      return localized(
        `suspects member ${leader}: a heartbeat was missed and all probes failed`,
        `怀疑成员 ${leader} 已失效：心跳没有到达，探测也全部失败`,
      );
    case "leader_left":
      return localized(`stopped following member ${leader}: ${reason}`, `不再跟随成员 ${leader}：${reason}`);
    default:
      return text;
  }
}

/**
 * @param {import("./film").JournalReason} reason
 * @returns {string | null} null if there is no translation
 */
function describeReason({ code, leader, peer, term, votes, reachable, voters, elapsed_ms: millis = 0 }) {
  const elapsed = millis < 1000 ? `${millis} ms` : `${(Math.floor(millis / 100) / 10).toFixed(1)} s`;
  switch (code) {
    case "no_leader":
      return localized(`it waited ${elapsed} for a leader`, `它等了 ${elapsed}，没有等到领导者`);
    case "leader_silent":
      return localized(`no heartbeat from member ${leader} for ${elapsed}`, `${elapsed} 没有收到成员 ${leader} 的心跳`);
    case "leader_down":
      return localized(`member ${leader} refuses connections`, `成员 ${leader} 不接受连接`);
    case "transfer_received":
      return localized(`member ${leader} is transferring leadership to it`, `成员 ${leader} 把领导权交给它`);
    case "only_voter":
      return localized("it is the only voter", "只有它有投票权");
    case "not_voter":
      return localized("it is no longer a voter", "它不再有投票权");
    case "disk_stalled":
      return localized(`its disk has been stalled for ${elapsed}`, `它的磁盘 ${elapsed} 没有写完`);
    case "quorum_lost":
      return localized(
        `for ${elapsed} it reached only ${reachable} of ${voters} members, including itself`,
        `${elapsed} 内，算上它自己，${voters} 个成员中只有 ${reachable} 个保持联系`,
      );
    case "election_undecided":
      return localized("the last election had no winner", "上一次选举没有结果");
    case "higher_term":
      return localized(`member ${peer} is already in term ${term}`, `成员 ${peer} 已在任期 ${term}`);
    case "pre_vote_won":
      return localized(
        `it won the pre-vote with ${votes} of ${voters} votes`,
        `事先询问时，${voters} 个成员中有 ${votes} 个愿意投给它`,
      );
    case "peer_campaigned_first":
      return localized("campaigned first", "先询问");
    case "peer_has_higher_id":
      return localized("has an equal log and a higher id", "日志相同而 id 更大");
    case "peer_has_newer_log":
      return localized("has the newer log", "日志更新");
    case "peer_silent":
      return localized(`no message for ${elapsed}`, `${elapsed} 没有收到消息`);
    case "connection_lost":
      return localized("the connection was lost", "连接已断开");
    case "connection_refused":
      return localized("the connection was refused", "连接被拒绝");
    default:
      return null;
  }
}

/**
 * @param {string} english
 * @param {string} chinese
 * @returns {string}
 */
function localized(english, chinese) {
  return language() === "zh" ? chinese : english;
}
