/**
 * Each process that follows the rules stores a report of its targets. Reports are records that expire, so they need no registry
 * and no connection between processes.
 */
import { ConfigurationError } from '../../core/errors/errors.ts'
import { isEncrypted } from '../../core/ports/data/encryption.ts'
import type { HoldfastNode } from '../../core/ports/node.ts'
import type { CircuitState, TargetDefinition } from '../../core/resilience/overrides/targets.ts'
import { trackOutage } from '../../core/runtime/lifecycle/outage.ts'
import { untilAborted } from '../../core/runtime/lifecycle/until-aborted.ts'
import { notifier } from '../../core/runtime/notifier.ts'
import { sleep } from '../../core/runtime/sleep.ts'

export interface TargetReport extends TargetDefinition {
  readonly circuit?: CircuitState | undefined
  /** Why overrides are not applied. */
  readonly errors?: readonly string[] | undefined
}

export interface Report {
  readonly process: string
  readonly atMs: number
  readonly targets: readonly TargetReport[]
}

/** The report of this process, which is newer than its stored copy. */
export interface OwnReport {
  readonly key: string
  read(): Report
}

export interface Reporter extends OwnReport {
  /** The report may have changed. */
  wake(): void
  /** The stored report may be lost, so it is written again at once. */
  renew(): void
  /** Keeps the report stored until the signal aborts. @returns when the first write has ended. It never rejects. */
  start(): Promise<void>
  /** Deletes the report. Call it after the signal has aborted. */
  close(): Promise<void>
}

const space = 'rule-reports'
const ttlMs = 30_000
const renewMs = 10_000
/** Circuits change without waking the reporter. */
const checkMs = 1_000
/** Changes within this time share a write. */
const pauseMs = 200
const pageSize = 100

export async function readReports(node: HoldfastNode, own?: OwnReport): Promise<readonly Report[]> {
  const records = await node.port('records')
  const reports = own === undefined ? [] : [own.read()]
  for (let after: string | undefined; ;) {
    const page = await records.list(space, { limit: pageSize, ...(after && { after }) })
    for (const { key, value } of page) {
      if (isEncrypted(value)) {
        throw new ConfigurationError(
          'the rules are encrypted; expected the secrets of the application, on the command line in HOLDFAST_SECRETS',
        )
      }
      if (key !== own?.key) reports.push(JSON.parse(value))
    }
    if (page.length < pageSize) return reports
    after = page.at(-1)?.key
  }
}

export function createReporter(
  node: HoldfastNode,
  targets: () => readonly TargetReport[],
  signal: AbortSignal,
): Reporter {
  const { clock, timers, tasks, random, identity } = node.runtime
  const key = random.id('rule-report')
  const changes = notifier(timers)
  const task = 'the report of this process for dynamic rules'
  const outage = trackOutage(node, { task, signal })
  let version: bigint | 'absent' = 'absent'
  let stored = { text: '', atMs: Number.NEGATIVE_INFINITY }
  let writing: Promise<void> | undefined

  const read = (): Report => ({
    process: identity.process,
    atMs: Math.floor(clock.wallMs()),
    targets: targets(),
  })

  /** Only this process writes the record, so a conflict means that it has expired, or that a reply was lost. */
  async function put(write: { value?: string; expiresInMs: number }): Promise<void> {
    const records = await node.port('records')
    for (;;) {
      if (version === 'absent' && write.value === undefined) return
      const next = await records.put({ space, key, expected: version, evenIfFull: true, ...write })
      version = next ?? (await records.get(space, key))?.version ?? 'absent'
      if (next !== undefined) return
    }
  }

  async function storeIfDue(): Promise<void> {
    const report = read()
    const next = { text: JSON.stringify(report.targets), atMs: clock.monotonicMs() }
    if (next.text === stored.text && next.atMs - stored.atMs < renewMs) return
    await outage.watch(put({ value: JSON.stringify(report), expiresInMs: ttlMs }))
    outage.recovered()
    stored = next
  }

  async function keepStored(onWritten: () => void): Promise<void> {
    while (!signal.aborted) {
      changes.clear()
      writing = storeIfDue().catch((error: unknown) => outage.failed(error))
      await untilAborted(writing, signal).catch(() => {})
      onWritten()
      await sleep(timers, pauseMs, { signal, background: true }).catch(() => {})
      await changes.wait({ timeoutMs: checkMs - pauseMs, signal, background: true })
    }
    onWritten()
  }

  return {
    key,
    read,
    wake: changes.notify,
    renew() {
      stored = { ...stored, text: '' }
      changes.notify()
    },
    start: () => new Promise((resolve) => tasks.spawn(task, () => keepStored(resolve))),
    async close() {
      // Without the store, the report expires by itself.
      if (outage.isFailing) return
      await writing
      if (version !== 'absent') await put({ expiresInMs: 0 })
    },
  }
}
