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

interface Point { name: string, level: string, said: string, remedy: string }

interface Guest {
    name: string, nodes: string[], state: string, usual_s: number | null, limit_s: number | null,
    is_within: boolean | null, said: string, run_state: string, remark: string,
}

interface NodeRoom {
    node: string, level: string, states: string[], guests: number, memory_mib: number | null, free_mib: number | null,
}

interface Pool {
    name: string, kind: string, level: string, disks: number, size: number | null, used_percent: number | null,
}

interface Status {
    cluster: string, level: string, is_quorate: boolean | null, points: Point[], guests: Guest[], room: NodeRoom[],
    pools?: Pool[], unread: string[], backups: {guest: string, age_s: number | null, is_well: boolean}[],
    resources: {name: string, memory_mib: number | null, cpus: number | null}[],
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

interface GuestDetails { waiting: string[], consoles: string[] }

interface Disk {
    target: string, source: string, size: number | null, pool: string, name: string, state: string, command: string,
}

interface Copy { id: string, at: number, is_frozen: boolean }

interface FileEntry { name: string, mode: string, size: number, changed_at: number }

interface FileListing { path: string, folder: string, entries: FileEntry[], count: number }

interface FileSystems { system: string, device: string, file_systems: Record<string, string>, locked: string[] }

interface LogLine { at: number, node: string, by: string, text: string }

type Load = {at: number} & Record<string, number | null>;

/** A part of the page: it shows each new status, and starts nothing any more once it is stopped. */
interface View { element: HTMLElement, update(status: Status): void, stop(): void }

/** What a console tells of its connection; `taken` is an end because somebody else has it. */
interface ConsoleEvents { takesOver: boolean, opened(): void, closed(reason: string): void, taken(): void }

interface ConsoleKind { element: HTMLElement, connect(events: ConsoleEvents): () => void }

interface Field {
    name: string, label: string, value?: string, hint?: string, isRequired?: boolean, isSwitch?: boolean,
    choices?: [value: string, label: string][],
}

/** A command that changes something. `losesDataOf` returns the name that has to be typed for it, if any. */
interface Action {
    label: string, title: string, note?: string, fields?: Field[],
    words(values: Record<string, string>): string[],
    losesDataOf?(values: Record<string, string>): string,
}

/** `code` is null while it runs. */
interface Job { unit: string, command: string, code: number | null }
