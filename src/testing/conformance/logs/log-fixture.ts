/**
 * Helpers for the log cases: writers, readers and group members.
 */
import type {
  JoinOptions,
  LogEntry,
  LogShape,
  LogStore,
  Membership,
  Partition,
  Position,
  StoredEntry,
} from '../../../core/ports/log-store.ts'
import { check } from '../assertions.ts'
import type { ConformanceCase } from '../conformance.ts'
import { eventually, type NetworkContext } from '../network-fixture.ts'

export interface LogContext extends NetworkContext<LogStore> {
  /** Kills the engine and starts it with the same data. Absent: not possible here. */
  restart?(): Promise<void>
}

export interface LogCase extends Omit<ConformanceCase<LogStore>, 'run'> {
  run(fixture: LogContext): Promise<void>
}

export interface LogFixture {
  readonly log: string
  readonly store: LogStore
  /** Appends the entries in sequence, and returns the position of the last. */
  append(...entries: readonly LogEntry[]): Promise<Position>
  /** Reads the current entries of all partitions, each partition in order. */
  readAll(store?: LogStore): Promise<readonly StoredEntry[]>
  /** Joins a group and handles what comes, until it is revoked. */
  join(group: string, options?: MemberOptions): Member
  until(claim: string, holds: () => boolean | Promise<boolean>): Promise<void>
}

export interface MemberOptions extends Partial<JoinOptions> {
  readonly store?: LogStore
  /** Instead of reading and committing all. */
  readonly work?: (part: Partition) => Promise<void>
}

export interface Member extends Membership {
  /** What it read, in the order in which it came. */
  readonly got: readonly StoredEntry[]
  /** The partitions that it has now. */
  readonly parts: ReadonlyMap<number, Partition>
}

export const partitions = 4
const timeoutMs = 30_000

export const entry = (id: string, key?: string): LogEntry => ({
  id,
  body: `"${id}"`,
  ...(key === undefined ? {} : { key }),
})

export const idsOf = (entries: readonly LogEntry[]): readonly string[] =>
  entries.map(({ id }) => id)

/** Creates entries with distinct keys, so that they spread over the partitions. */
export const spread = (count: number, label = 'e'): readonly LogEntry[] =>
  Array.from({ length: count }, (_, index) => entry(`${label}${index}`, `${label}-key-${index}`))

/** The shortest time that a case should trust on a busy machine. */
export const shortTtlMs = ({ capabilities }: LogStore): number =>
  Math.max(1_000, capabilities.ttlMinMs)

/** Runs the case on a log of its own, and ends its members afterwards. */
export const onLog =
  (
    run: (fixture: LogFixture, context: LogContext) => Promise<void>,
    shape: Partial<LogShape> = {},
  ) =>
  async (context: LogContext): Promise<void> => {
    const { store, unique } = context
    const log = unique('log')
    await store.declare(log, { partitions, ...shape })
    const members: Member[] = []
    const fixture: LogFixture = {
      log,
      store,
      async append(...entries) {
        let last: Position | undefined
        for (const item of entries) last = await store.append(log, item)
        check(last !== undefined, 'the engine tells positions')
        return last
      },
      async readAll(client = store) {
        const stored: StoredEntry[] = []
        const { partitions: count } = await client.declare(log, {})
        for (let partition = 0; partition < count; partition += 1) {
          stored.push(...(await readPartition(client, log, partition)))
        }
        return stored
      },
      join(group, options = {}) {
        const member = joinGroup(options.store ?? store, log, group, options)
        members.push(member)
        return member
      },
      async until(claim, holds) {
        await eventually(context, timeoutMs, claim, holds)
      },
    }
    try {
      await run(fixture, context)
    } finally {
      context.network?.heal()
      await Promise.all(members.map((member) => member.leave()))
    }
  }

async function readPartition(
  store: LogStore,
  log: string,
  partition: number,
): Promise<readonly StoredEntry[]> {
  const stored: StoredEntry[] = []
  let after: Position | 'oldest' = 'oldest'
  for (;;) {
    // An open transaction of another case can briefly delay entries.
    const page = await store.read(log, partition, after, { limit: 3, waitMs: 100 })
    check(after === 'oldest' || page.next >= after, 'a page never goes back')
    if (page.entries.length === 0) return stored
    stored.push(...page.entries)
    after = page.next
  }
}

function joinGroup(store: LogStore, log: string, group: string, options: MemberOptions): Member {
  const { ttlMs = 60_000, begin = 'oldest', keepUnread = false, waiting } = options
  const join = { ttlMs, begin, keepUnread, ...(waiting && { waiting }) }
  const got: StoredEntry[] = []
  const parts = new Map<number, Partition>()
  async function consume(part: Partition): Promise<void> {
    while (!part.revoked.aborted) {
      const { entries, next } = await part.read({ limit: 10, waitMs: 30_000 })
      got.push(...entries)
      if (entries.length > 0 && !(await part.commit(next))) return
    }
  }
  const membership = store.join(log, group, join, async (part) => {
    parts.set(part.number, part)
    try {
      await (options.work ?? consume)(part)
    } finally {
      if (parts.get(part.number) === part) parts.delete(part.number)
    }
  })
  return { ...membership, got, parts }
}
