// The data of a page; ../../narration/records.py and ../html_page.py document it. To check the scripts: make lint-pages

type ShownEntry = [term: number, command: string];
type Place = [lane: number, index: number];
type Child = Node | string | false | undefined | null | Child[];

interface ShownState {
  role: string;
  term: number;
  vote?: string;
  log?: ShownEntry[];
  offset?: number;
  has_snapshot?: boolean;
  commit?: number;
  fields?: Record<string, string>;
  own?: Record<string, string>;
  is_paused?: boolean;
}

interface ShownMessage { source: number; to: number; sent: number; term: number; text: string }
interface Note { property: string; title: string; text: string; places: Place[] }
interface Difference extends Note { reason: string }
interface ShownDesign { name: string; terms: string; waivers: Record<string, string> }

interface NarratedStep {
  lane: number;
  kind: "input" | "receive" | "crash" | "loss" | "outage";
  text: string;
  input: string;
  state: ShownState;
  changes?: string[];
  effects?: string[];
  message?: number;
  is_key?: boolean;
  is_minor?: boolean;
  committed?: ShownEntry[];
  committed_offset?: number;
  actions?: string[];
  notes?: Note[];
  differences?: Difference[];
  heading?: string;
  repeats?: boolean;
}

// A possible next step on a live page
interface NextStep extends NarratedStep { id: string; weight: number; drawing: string }

interface Page {
  title: string;
  lanes: string[];
  start: ShownState[];
  steps: NarratedStep[];
  messages: ShownMessage[];
  explanation: string;
  cause: { step: number; text: string; changed_rules?: string[] } | null;
  stuck_run: string[];
  remarks: string[];
  footer: string;
  skipped: number;
  properties: Record<string, string>;
  violated: string;
  end: ShownState[];
  design: ShownDesign | null;
  absent: string[];
  liveness_test_start: number | null;
  drawing: string;
  legend: [meaning: string, markup: string][];
  // On a live page
  ids?: string[];
  options?: NextStep[];
  notices?: string[];
  down?: number[];
  cut?: [number, number][];
  in_flight?: number[];
  idle_lanes?: string;
  goals?: string[];
  start_id?: string;
  start_count?: number;
}
