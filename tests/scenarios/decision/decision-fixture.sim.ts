/**
 * Fixture of decisions: a store whose answers can get lost, and ownerships without a runner that keeps them.
 */

import type { Runtime } from '../../../src/api/runtime.ts'
import { inVirtualTime } from '../../../src/api/testing.ts'
import { OutcomeUnknownError } from '../../../src/core/errors/errors.ts'
import type { RecordStore } from '../../../src/core/ports/record-store.ts'
import { writeDocument } from '../../../src/core/primitives/decision/conditional-write.ts'
import { decisions } from '../../../src/core/primitives/decision/decision.ts'
import { DecisionOwnership } from '../../../src/core/primitives/decision/decision-ownership.ts'
import type { Decisions } from '../../../src/core/primitives/decision/types.ts'
import { openUnreliableRecords } from './unreliable-store.sim.ts'

export interface DecisionFixture {
  readonly all: Decisions
  readonly records: RecordStore
  readonly runtime: Runtime
  /** Loses the answers of the next writes, after they took effect. */
  lose(count: number): void
  /** Opens a decision under this key, owned for a second and kept by nobody. */
  owned(key: string): Promise<DecisionOwnership<unknown, unknown>>
}

export const ownedMs = 1_000
export const tombstoneMs = 60_000

export function withDecisions(body: (fixture: DecisionFixture) => Promise<void>): Promise<void> {
  return inVirtualTime(async (_world, runtime) => {
    const sound = await openUnreliableRecords(runtime)
    let losses = 0
    const records: RecordStore = {
      ...sound,
      async put(write) {
        const version = await sound.put(write)
        if (losses === 0) return version
        losses -= 1
        throw new OutcomeUnknownError('the answer got lost')
      },
    }
    const stamp = (): string => runtime.random.id('fixture')
    await body({
      all: decisions(runtime, records, { retainMs: tombstoneMs }),
      records,
      runtime,
      lose(count) {
        losses = count
      },
      async owned(key) {
        const site = { runtime, records }
        const sentAtMs = runtime.clock.monotonicMs()
        const fresh = {
          format: 2,
          status: 'open',
          epoch: 1,
          owner: 'fixture',
          requests: [],
        } as const
        const document = { ...fresh, stamp: stamp(), state: { n: 0 } }
        const terms = { dueInMs: ownedMs }
        const written = await writeDocument(site, key, document, 'absent', terms)
        if (written === undefined) throw new Error(`"${key}" was there already`)
        const hold = { key, ttlMs: ownedMs, retainMs: tombstoneMs, sentAtMs, stamp }
        return new DecisionOwnership(site, { ...hold, ...written })
      },
    })
  })
}
