/** A member, as `view.rs` describes it. */
export interface Member {
  name: string;
  role: string;
  client: string;
  pid: number | null;
  ours: boolean;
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
  | { write: string } | { steady: boolean } | "add" | "remove";
