/**
 * What an operator sees of a projection: its section of the snapshot, and the lag of a read model that does not move.
 */
import { sleep } from '../../../../core/runtime/sleep.ts'
import { type Failure, type Projector, streamId } from './applier.ts'
import { type Checkpoint, origin } from './checkpoint-table.ts'
import type { ParkedRow } from './parked-keys.ts'
import { rebuildProgress } from './rebuild.ts'
import type { ParkedKey } from './types.ts'

interface SourceStatus {
  readonly aggregate: string
  readonly position: number
  /** The age of `waiting`, or 0. */
  readonly lagMs: number
  /** The oldest command that the checkpoint has not passed. */
  readonly waiting: { readonly key: string; readonly id: string } | undefined
}

/** The section `projections/NAME`. */
export interface ProjectionSection {
  /** Of the live copy. */
  readonly version: number
  readonly ownVersion: number
  readonly checkpoint: number
  readonly rebuiltUpTo: number | undefined
  /** The largest of `sources`. Parked keys do not count. */
  readonly lagMs: number
  readonly sources: readonly (SourceStatus & { readonly head: number })[]
  readonly rebuild: ({ readonly version: number } & ReturnType<typeof rebuildProgress>) | undefined
  /** Known only to the processes that have tried this command. */
  readonly blocked: (Failure & { readonly isRebuild: boolean }) | undefined
  readonly parkedCount: number
  /** The oldest. Only the processes that have tried a key know its `error`. */
  readonly parked: readonly (Omit<ParkedKey, 'at'> & {
    readonly atMs: number
    readonly error: string | undefined
  })[]
}

const parkedShownMax = 100
const checkEveryMs = 10_000
const stalledAfterMs = 30_000

export const toParkedKey = (row: ParkedRow): ParkedKey => ({
  aggregate: row.aggregate,
  key: row.key,
  revision: row.oldest || undefined,
  waiting: row.oldest && row.newest - row.oldest + 1,
  isAutomatic: row.isAutomatic,
  at: new Date(row.atMs),
})

async function readSources(
  { node, sources }: Projector,
  live: Checkpoint,
): Promise<readonly SourceStatus[]> {
  const found: SourceStatus[] = []
  for (const source of sources) {
    const cursor = live.cursors.get(source.name)
    if (cursor === undefined) continue
    const [first] = (await source.read(cursor)).commands
    found.push({
      aggregate: source.name,
      position: cursor.position,
      lagMs: first ? Math.max(0, Math.round(node.runtime.clock.wallMs() - first.atMs)) : 0,
      waiting: first && { key: first.key, id: first.id },
    })
  }
  return found
}

export async function readSection(projector: Projector): Promise<ProjectionSection> {
  const { model, failures } = projector
  const { live, next } = await model.checkpoints()
  const parked = (await model.parked()).filter(({ role }) => role === 'live')
  const sources: (SourceStatus & { head: number })[] = []
  for (const status of await readSources(projector, live)) {
    const head = await projector.sources.find(({ name }) => name === status.aggregate)?.head()
    sources.push({ ...status, head: (head ?? origin).position })
  }
  const blocked = [...failures.values()].findLast(({ generation, aggregate, position }) => {
    const copy = [live, next].find((candidate) => candidate?.generation === generation)
    return copy !== undefined && position > (copy.cursors.get(aggregate) ?? origin).position
  })
  return {
    version: live.version,
    ownVersion: projector.version,
    checkpoint: live.position,
    rebuiltUpTo: next?.position,
    lagMs: Math.max(0, ...sources.map(({ lagMs }) => lagMs)),
    sources,
    rebuild: next && {
      version: next.version,
      ...rebuildProgress(live, next, await model.dormantCursors()),
    },
    blocked: blocked && { ...blocked, isRebuild: blocked.generation !== live.generation },
    parkedCount: parked.length,
    parked: parked.slice(0, parkedShownMax).map((row) => {
      const { at, ...rest } = toParkedKey(row)
      return { ...rest, atMs: at.getTime(), error: failures.get(streamId(row))?.error }
    }),
  }
}

/** Measures the lag while no batch does: behind a failure, a hanging `apply`, or a rebuild. */
export async function watchLag(projector: Projector, isHeld: () => boolean): Promise<void> {
  const { node, name, model, stopped } = projector
  const { timers, clock } = node.runtime
  const labels = { projection: name }
  const stalls = new Map<string, { position: number; sinceMs: number; reportedMs: number }>()
  async function check(): Promise<void> {
    const statuses = await readSources(projector, (await model.checkpoints()).live)
    const nowMs = clock.monotonicMs()
    for (const { aggregate, position, lagMs, waiting } of statuses) {
      if (waiting === undefined) continue
      const stall = stalls.get(aggregate)
      if (stall?.position !== position) {
        stalls.set(aggregate, { position, sinceMs: nowMs, reportedMs: nowMs })
        continue
      }
      node.observer.measure('projectionLagMs', lagMs, labels)
      if (nowMs - stall.reportedMs < stalledAfterMs) continue
      stall.reportedMs = nowMs
      const stalledMs = Math.round(nowMs - stall.sinceMs)
      const fields = { ...labels, aggregate, ...waiting, lagMs, stalledMs }
      node.observer.event('projectionStalled', fields)
    }
  }
  while (isHeld()) {
    await sleep(timers, checkEveryMs, { signal: stopped, background: true })
    // The projector reads the same, and reports what fails.
    await check().catch(() => {})
  }
}
