/** A member, as `view.rs` describes it. */
export interface Member {
  id: string;
  name: string;
  role: string;
  client: string;
  pid: number | null;
  ours: boolean;
  is_external: boolean;
  era: number | null;
  /** Empty: not known. */
  numbers: [string, string];
  follows: string | null;
  why: string | null;
  restart: number | null;
  removed: boolean;
}

export interface Link {
  between: [string, string];
  state: "new" | "up" | "lost" | "refused" | "cut";
  /** Grows whenever something was heard over it. */
  heard: number;
}

export interface Vote {
  at: number;
  from: string;
  to: string;
  yes: boolean;
}

export interface Reign {
  from: number;
  to: number | null;
  leader: string;
  era: number;
}

export interface Write {
  at: number;
  took: number;
  failed: string | null;
}

export interface Sentence {
  at: number;
  text: string;
  routine: boolean;
}

export type Severity = "ok" | "notice" | "warning" | "critical";

/** The displayed fields of `health::Verdict`. */
export interface Verdict {
  severity: Severity;
  headline: string;
  problems: { kind: string; members: string[]; severity: Severity; text: string; manual: string }[];
  members: MemberVerdict[];
  unknown: string[];
}

export interface MemberVerdict {
  id: string;
  name: string;
  state: "up" | "repairing" | "forgot" | "diverged" | "stalled" | "suspended" | "isolated" | "down" | "unknown";
  is_leader: boolean;
  is_voter: boolean;
  severity: Severity;
  version: string | null;
  lag: number | null;
  fsync_us: number | null;
  round_trip_us: number | null;
  size_bytes: number | null;
  quota_bytes: number | null;
  disk_free_bytes: number | null;
  certificate_seconds: number | null;
}

/** What each event carries. */
export interface View {
  title: string;
  now: number;
  era: string;
  numbers: [string, string];
  members: Member[];
  links: Link[];
  votes: Vote[];
  story: Sentence[];
  reigns: Reign[];
  verdict: Verdict | null;
  requests: { wall_ms: number; per_second: number; latency_us: number | null }[];
  /** Only `quorate dev` writes, and takes orders. */
  writes?: Write[];
  /** When the writes began that have not ended. */
  waiting?: number[];
  writes_steadily?: boolean;
  members_change?: boolean;
}

/** What `commands.rs` of `quorate dev` understands. */
export type Order =
  | { kill: string } | { pause: string } | { continue: string } | { start: string }
  | { cut: [string, string] } | { heal: [string, string] }
  | { write: string } | { steady: boolean } | "add" | { remove: string };
