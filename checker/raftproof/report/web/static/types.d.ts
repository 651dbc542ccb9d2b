// The data of a page; ../page.py documents it. To check the scripts: make lint-pages

type Entry = [term: number, command: string];
type Place = [lane: number, index: number];
type Child = Node | string | false | undefined | null | Child[];

interface Picture {
  role: string;
  term: number;
  vote?: string;
  log?: Entry[];
  offset?: number;
  commit?: number;
  fields?: Record<string, string>;
}

interface Arrow { source: number; to: number; sent: number; term: number; text: string }
interface Note { property: string; title: string; text: string; places: Place[] }

interface PageStep {
  lane: number;
  kind: "input" | "receive" | "crash" | "loss";
  text: string;
  state: Picture;
  detail?: string;
  message?: number;
  id?: string;
  badge?: number;
  is_key?: boolean;
  is_minor?: boolean;
  committed?: Entry[];
  actions?: string[];
  notes?: Note[];
}

interface Page {
  title: string;
  lanes: string[];
  start: Picture[];
  steps: PageStep[];
  messages: Arrow[];
  paragraphs: string[];
  footer: string;
  skipped: number;
  properties: Record<string, string>;
  options: PageStep[] | null;
  goals: string[];
}

/** A line beside a lane, along which messages wait from row `sent` to row `until`. */
interface Track { lane: number; side: number; sent: number; until: number; term: number; slot: number }
