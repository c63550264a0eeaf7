/**
 * Tells whether an action on a job or run is done once it is stored, or still needs a worker, and why it waits for one.
 */
import { hasEnded, type StoredJob } from '../../../../core/ports/jobs/stored-job.ts'
import type { HoldfastNode } from '../../../../core/ports/node.ts'
import type { JobClient } from '../../../../features/jobs/core/internal-types.ts'
import { applied, requested, type Verdict } from '../results.ts'
import { findObstacle, readSnapshot, type StoreSnapshot } from '../runs/open-calls.ts'
import type { WorkAction } from '../types.ts'

const doneAtOnce: readonly WorkAction[] = ['discard', 'force', 'reschedule']

export class ActionProgress {
  readonly #node: HoldfastNode
  readonly #name: string
  readonly #action: WorkAction
  /** One reading serves a batch. */
  #snapshot: Promise<StoreSnapshot> | undefined

  constructor(node: HoldfastNode, name: string, action: WorkAction) {
    this.#node = node
    this.#name = name
    this.#action = action
  }

  /** Never rejects, because the action is stored whatever these reads find. @param job as it was before the action. */
  async judge(client: JobClient, job: StoredJob): Promise<Verdict> {
    if (doneAtOnce.includes(this.#action)) return applied
    return this.#read(client, job).catch(() => requested('its present status could not be read'))
  }

  async #read(client: JobClient, job: StoredJob): Promise<Verdict> {
    const isCancel = this.#action === 'cancel'
    if (isCancel) {
      const current = await client.getStored(job.id)
      if (current === undefined || hasEnded(current.status)) return applied
    }
    const nowMs = this.#node.runtime.clock.wallMs()
    this.#snapshot ??= client.open().then((store) => readSnapshot(store, nowMs, []))
    const obstacle = findObstacle(await this.#snapshot, this.#name, job)
    if (obstacle !== undefined) return requested(obstacle)
    if (isCancel && job.status === 'parked')
      return requested('it is parked, and ends once a worker can compensate its steps')
    if (isCancel) return requested('a worker has yet to stop it')
    if (this.#action === 'roll-back') return requested('a worker has yet to compensate its steps')
    return this.#action === 'run-now' ? requested('it is next for a free worker') : applied
  }
}
