/** Clients that read, write, delete and add to the same few records: the checker asks whether there is one copy. */

import { linearizable } from '../../../src/api/verification.ts'
import type { RecordStore, RecordWrite } from '../../../src/core/ports/record-store.ts'
import type { Runtime } from '../../../src/core/runtime/runtime.ts'
import { sleep } from '../../../src/core/runtime/sleep.ts'
import type { History } from '../../../src/testing/simulator/timeline/history.ts'
import type { World } from '../../../src/testing/simulator/world.ts'
import { settled } from './lease-workload.sim.ts'
import { type RecordInput, type RecordOutput, recordModel } from './record-model.sim.ts'

const keys = ['one', 'two'] as const
const history = 'records'

/** Once in a world. */
export function checkRecords(world: World): void {
  world.check(linearizable(recordModel), { history })
}

/** Goes on until the world is so old. */
export async function useRecords(
  world: World,
  runtime: Runtime,
  records: RecordStore,
  untilMs: number,
): Promise<void> {
  const known = new Map<string, bigint>()
  for (let made = 0; world.nowMs() < untilMs; made += 1) {
    const value = `${runtime.identity.incarnation.slice(0, 6)}.${made}`
    await settled(world, () => act(world.history(history), runtime, records, known, value))
    await sleep(runtime.timers, 60 * runtime.random.fraction('records'))
  }
}

async function act(
  notes: History<RecordInput, RecordOutput>,
  runtime: Runtime,
  records: RecordStore,
  known: Map<string, bigint>,
  value: string,
): Promise<void> {
  const draw = (below: number): number => Math.floor(below * runtime.random.fraction('records'))
  const key = keys[draw(keys.length)] ?? keys[0]
  const last = known.get(key)
  const kind = draw(6)
  if (kind === 0) {
    const by = draw(9) - 4
    await notes.record({ type: 'add', key: 'sum', by: BigInt(by) }, async () => {
      return { sum: (await records.add('space', 'sum', { by })) ?? 0n }
    })
  } else if (kind <= 2) {
    await notes.record({ type: 'get', key }, async () => {
      const found = await records.get('space', key)
      if (found === undefined) return 'absent'
      known.set(key, found.version)
      return { version: found.version, value: found.value }
    })
  } else {
    const isEnd = kind === 3 && last !== undefined
    const expected: bigint | 'absent' = last ?? 'absent'
    const input: RecordInput = isEnd
      ? { type: 'delete', key, expected: last }
      : { type: 'put', key, value, expected }
    const place: RecordWrite = { space: 'space', key, expected }
    await notes.record(input, async () => {
      const version = await records.put({ ...place, ...(isEnd ? { expiresInMs: 0 } : { value }) })
      if (version === undefined || isEnd) known.delete(key)
      else known.set(key, version)
      return version === undefined ? 'conflict' : { version }
    })
  }
}
