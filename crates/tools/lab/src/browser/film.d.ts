/** What the laboratory's server returns for a script: everything that happened, so that the page can go to any moment without asking again. */
export interface Film {
  protocol: "raft" | "zab";
  /** What a time with one leader is called. */
  era: "term" | "epoch";
  /** A story may tell the same twice: without a mechanism and with it. Each take begins with `cluster`. A script of the playground has one. */
  takes: Take[];
  /** What ended it early: a command that cannot be, or a promise of the protocol that was broken. */
  fault: null | { take: number; step: number; broken: boolean; text: string };
}
export interface Take {
  /** What the story calls this take, in both languages; "" if there is one take. */
  en: string;
  zh: string;
  steps: Step[];
}
/** In a story: the commands between two comments of its script. In the playground: one command. */
export interface Step {
  /** As typed, and as it can be pasted into a golden script. */
  commands: string[];
  /** The sentences of the story; in the playground "". */
  en: string;
  zh: string;
  /** At least one. The last shows how things stand after the step. */
  moments: Moment[];
}
/** One message that arrived or was lost, one timer that ended, or one command, with what followed from it at once. A command in parentheses is one. */
export interface Moment {
  /** Milliseconds since the beginning. */
  at: number;
  /** What a golden script prints for it. */
  lines: string[];
  /** The members' decisions. The page analyzes these and only displays `lines`. */
  events: RecordedEvent[];
  /** The leader's replication state, if the command printed it. */
  progress?: { follower: number; next: number; matched: number }[];
  moved: null | { from: number; to: number; name: string; text: string; arrived: boolean };
  members: Member[];
  /** Directed links that lose everything. */
  cut: [number, number][];
  /** Messages under way, oldest first (at most 60). */
  flying: { from: number; to: number; name: string; text: string }[];
  /** Of a command in parentheses: between whom messages were lost. */
  lost?: [number, number][];
}
export interface RecordedEvent {
  member: number;
  event: JournalEvent;
  /** For display only. */
  text: string;
  /** The index of its line in `Moment.lines`. */
  line: number;
}
/** The fields of `journal::Event` that the page uses. */
export interface JournalEvent {
  kind: string;
  term?: number | null;
  round?: number;
  pre_vote?: boolean;
  leader?: string;
  candidate?: string | null;
  votes?: number;
  rejections?: number;
  voters?: number | string[];
  reason?: JournalReason;
}
/** The fields of `journal::Reason`. */
export interface JournalReason {
  code: string;
  leader?: string;
  peer?: string;
  term?: number;
  votes?: number;
  reachable?: number;
  voters?: number;
  elapsed_ms?: number;
}
export interface Member {
  id: number;
  /** A precandidate asks whether it would be elected, and raises no term. */
  role: "leader" | "follower" | "precandidate" | "candidate" | "learner" | "down" | "paused";
  /** Term or epoch. */
  era: number;
  follows: number | null;
  vote: number | null;
  /** The newest entries (at most 50): era, index, text ("" for filler, "no-op" for an empty one), whether it is on its disk, and whether this member
   * knows it to be committed. (In ZooKeeper the index begins anew with each epoch: do not compare it with `committed`.) */
  log: { era: number; index: number; text: string; synced: boolean; committed: boolean }[];
  /** The index of the last entry that it knows to be committed, and that it has applied. */
  committed: number;
  applied: number;
  /** Milliseconds until its next timer ends; null if it is down or has none. */
  timer: number | null;
  /** Whether it can vote. */
  voter: boolean;
  /** The election that a ZooKeeper member takes part in: the page adds it from what the member said. */
  round?: number;
}
