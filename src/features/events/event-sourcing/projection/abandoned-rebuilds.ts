/**
 * The live version drops the next copy once nobody works on it. Its tables get no erasures, and the code that returns under
 * its version may be another.
 */
import { trackOutage } from '../../../../core/runtime/lifecycle/outage.ts'
import { sleep } from '../../../../core/runtime/sleep.ts'
import type { Projector } from './applier.ts'
import type { Checkpoint } from './checkpoint-table.ts'
import { isRunning, type Tenure } from './projector.ts'

const checkEveryMs = 5_000
/** How long a copy may stand still. */
const patienceMs = {
  /** The live version was started again after the other had begun its rebuild. */
  rollback: 10_000,
  /** Long enough for a restart. */
  otherVersion: 60_000,
  /** Long enough to call `rebuild()` again. */
  sameVersion: 600_000,
}

/** @param atStart the next copy as it was when this process started. */
export async function dropAbandonedRebuilds(
  projector: Projector,
  { leases, isHeld }: Pick<Tenure, 'leases' | 'isHeld'>,
  atStart: Checkpoint | undefined,
): Promise<void> {
  const { node, name, version, model, stopped } = projector
  const { timers, clock } = node.runtime
  const task = `removal of abandoned rebuilds of projection "${name}"`
  const health = trackOutage(node, { task, signal: stopped })
  let still: { readonly state: string; readonly sinceMs: number } | undefined
  /** On MySQL the tables are dropped after the checkpoint, and that can fail. */
  let undropped: Checkpoint | undefined

  function patienceFor(next: Checkpoint): number {
    if (next.version === version) return patienceMs.sameVersion
    return next.generation === atStart?.generation ? patienceMs.rollback : patienceMs.otherVersion
  }

  /** The own version always runs, so only heartbeats tell whether anybody works on its copy. */
  const hasProjector = async (next: Checkpoint): Promise<boolean> =>
    next.version !== version && isRunning(projector, leases, next.version)

  async function check(): Promise<void> {
    // The projector reads the same, and reports what fails.
    const found = await model.checkpoints().catch(() => undefined)
    const next = found?.next
    if (found !== undefined && undropped !== undefined && undropped.generation !== next?.generation)
      await drop(undropped)
    const isUnattended = found && next && model.isOwn(found.live) && !(await hasProjector(next))
    if (!isUnattended) {
      still = undefined
      return
    }
    // `rebuild()` holds no lease.
    const heartbeats = await model.heartbeats()
    const state = [next.generation, next.position, heartbeats].join()
    if (still?.state !== state) still = { state, sinceMs: clock.monotonicMs() }
    if (clock.monotonicMs() - still.sinceMs < patienceFor(next)) return
    await drop(next)
  }

  async function drop(next: Checkpoint): Promise<void> {
    undropped = next
    const isDropped = await model.abandon(next)
    undropped = undefined
    if (!isDropped) return
    const fields = { projection: name, version: next.version, tables: next.tables.join(', ') }
    node.observer.event('projectionRebuildAbandoned', fields)
  }

  while (isHeld()) {
    await check().then(health.recovered, health.failed)
    await sleep(timers, checkEveryMs, { signal: stopped, background: true })
  }
}
