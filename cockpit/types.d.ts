// For the type checker only: what the page uses of Cockpit, and of the JSON that kvmha prints.

interface ChannelEnd { problem?: string, message?: string, "exit-status"?: number, "exit-signal"?: string }

interface Channel {
    valid: boolean;
    send(data: string | Uint8Array): void;
    control(options: {command: string}): void;
    close(problem?: string): void;
    addEventListener(name: "message", handler: (event: Event, data: any) => void): void;
    addEventListener(name: "close", handler: (event: Event, end: ChannelEnd) => void): void;
}

interface Changing { addEventListener(name: "changed", handler: () => void): void }

declare const cockpit: {
    hidden: boolean;
    location: {path: string[], go(path: string[]): void};
    channel(options: object): Channel;
    user(): Promise<{id: number, name: string, groups: string[]}>;
    dbus(name: null, options: object): {
        proxy(name: string, path: string): Changing & {valid: boolean, Current: string, wait(then: () => void): void},
    };
    addEventListener(name: "locationchanged" | "visibilitychange", handler: () => void): void;
};

interface RemedyCommand { key: string, text: string, at: number, words: string[], is_change: boolean, confirm: string }

interface Point {
    name: string, level: string, said: string, remedy: string, guests?: string[], commands?: RemedyCommand[],
}

interface Cause {
    part: string, subjects: string[], said: string, remedy: string, effects: string[], since: number | null,
    commands?: RemedyCommand[],
}

interface NodeLoss { node: string, level: string, said: string, fenced_at: number | null, outcome: string }

interface Guest {
    name: string, nodes: string[], state: string, usual_s: number | null, limit_s: number | null,
    is_within: boolean | null, said: string, run_state: string, remark: string,
    is_managed: boolean, current_wait: {guests: string[]} | null,
}

interface NodeRoom {
    node: string, level: string, states: string[], guests: number, memory_mib: number | null, free_mib: number | null,
}

interface Pool {
    name: string, kind: string, level: string, disks: number, size: number | null, used_percent: number | null,
}

interface Status {
    cluster: string, level: string, is_quorate: boolean | null, points: Point[], guests: Guest[], room: NodeRoom[],
    pools?: Pool[], unread: string[], losses?: NodeLoss[], causes?: Cause[],
    backups: {guest: string, age_s: number | null, at: number | null, is_well: boolean}[],
    resources: {name: string, memory_mib: number | null, cpus: number | null}[],
}

interface FeedLine {
    node: string, at: number, is_quorate?: boolean, is_behind?: boolean, change?: number, status?: Status, error?: string,
}

interface TimeRange { usual_s: number }

interface Fate {
    name: string, before: string[], after: string[], how: string, back: TimeRange | null, answers: TimeRange | null,
}

interface Moment { what: string, subject: string, node: string, begins: TimeRange | null, ends: TimeRange | null }

interface Prediction {
    alarming: boolean,
    phases: {fates: Fate[], moments: Moment[], cautions: {severity: string, subject: string, said: string}[]}[],
}

interface Incident { id: string, at: number, title: string, drill: string }

interface NetworkInterface {
    mac: string, kind: string, bridge: string, vlan: number, trunk: number[], model: string, is_defined: boolean,
    is_plugged: boolean | null, addresses: string[],
}

interface Drive { target: string, source: string, running_source: string | null, is_open: boolean }

interface Limit { name: string, defined: string, present: string | null }

interface GuestDetails {
    name: string, waiting: string[], consoles: string[], interfaces: NetworkInterface[], drives: Drive[],
    limits: Limit[],
    firmware: {kind: string, secure_boot: boolean, tpm: boolean} | null, boot_order: string[], boot_once: string,
    fields: {
        priority?: number | null, prefers?: string | null, backup_every?: string | null, after?: string[],
        nodes?: string[], apart_from?: string[], never_with?: string[],
    },
}

interface BridgeList { bridges: {name: string, missing_on: string[]}[], common: string[] }

interface ListedImage {
    name: string, kind: string, size: number, added_at: number, added_by: string, nodes: string[], lacking: string[],
    guests: string[],
}

interface ImageList { images: ListedImage[], unanswered: Record<string, string> }

interface Task {
    verb: string, guests: string[], details: string, user: string, node: string, started_at: number,
    ended_at: number | null, result: string, remedy: string,
}

interface TaskList { tasks: Task[], unfinished: {guest: string, verb: string, said: string, remedy: string}[] }

interface Disk {
    target: string, source: string, size: number | null, pool: string, name: string, state: string, command: string,
}

/** A backup, or a snapshot, which has the rest. */
interface Copy {
    id: string, at: number, is_frozen: boolean, name?: string, note?: string, has_definition?: boolean, missing?: string[],
}

interface FileEntry { name: string, mode: string, size: number, changed_at: number }

interface FileListing { path: string, folder: string, entries: FileEntry[], count: number }

interface FileSystems { system: string, device: string, file_systems: Record<string, string>, locked: string[] }

interface LogLine { at: number, node: string, by: string, text: string }

type Load = {at: number} & Record<string, number | null>;

/** A part of the page: it shows each new status, and starts nothing any more once it is stopped. */
interface View { element: HTMLElement, update(status: Status, feed: {at: number, change: number}): void, stop(): void }

/** What a console tells of its connection; `taken` is an end because somebody else has it. */
interface ConsoleEvents { takesOver: boolean, opened(): void, closed(reason: string): void, taken(): void }

interface ConsoleKind { element: HTMLElement, connect(events: ConsoleEvents): () => void }

type Values = Record<string, string>;

interface Field {
    name: string, label: string, value?: string, hint?: string, isRequired?: boolean,
    /** That of an input: text, password, checkbox or file. */
    type?: string,
    /** Pairs of a value and its label. */
    choices?: string[][],
    group?: string, isFolded?: boolean,
    /** It gets the values of the fields before it. */
    isShown?(values: Values): boolean,
}

/** A command that changes something. */
interface Action {
    label: string, title: string, submit?: string, note?: string,
    /** Commands whose answers `fields` gets. */
    lists?: string[][],
    fields?: Field[] | ((...answers: any[]) => Field[]),
    words(values: Values, file?: File): string[],
    /** Its standard input: a secret, or a file. */
    input?(values: Values, file?: File): string | File | undefined,
    isUnchanged?(values: Values): boolean,
    /** The name that has to be typed for it, if any. */
    losesDataOf?(values: Values): string,
    makesGuest?(values: Values): string,
}

/** `code` is null while it runs. */
interface Job { unit: string, command: string, code: number | null }
