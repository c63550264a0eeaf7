/**
 * The program of the shortest scenario there is: each of several processes takes a lock, writes a value and
 * reads it back. Whoever holds the lock need not ask the store what it says: he wrote it himself. That is
 * right only as long as he does hold it, and a process that was stopped for long enough does not.
 */
import { lock } from '../../../src/api/coordination.ts'
import { sleep } from '../../../src/api/runtime.ts'
import type { RegisterInput } from '../../../src/api/verification.ts'
import { UnavailableError } from '../../../src/core/errors/errors.ts'
import type { HoldfastNode } from '../../../src/core/ports/node.ts'
import type { History } from '../../../src/testing/simulator/timeline/history.ts'

export interface UnderLockOptions {
  /** Plants the bug: reads its own copy without asking whether it still holds the lock. */
  readonly careless?: boolean
}

const [space, key] = ['register', 'value']
const rounds = 6

export async function updateUnderLock(
  node: HoldfastNode,
  history: History,
  { careless = false }: UnderLockOptions = {},
): Promise<void> {
  const registerLock = lock(node, 'register', { ttlMs: 3_000 })
  const records = await node.port('records')
  const { timers, identity } = node.runtime

  for (let round = 0; round < rounds; round++) {
    const held = await registerLock.acquire(key)
    const known = await records.get(space, key)
    const value = `${identity.machine}.${round}`

    await history.record(write(value), async () => {
      // The version is the fence: whoever was overtaken is refused.
      const expected = known?.version ?? 'absent'
      const version = await records.put({ space, key, value, expected })
      if (version === undefined) throw new UnavailableError('somebody else wrote meanwhile')
      return null
    })
    for (let reads = 0; reads < 3; reads++) {
      await sleep(timers, 300)
      await history.record(read, async () => {
        if (!careless && !held.isHeld()) return (await records.get(space, key))?.value ?? null
        return value
      })
    }
    await held.release()
  }
}

const read: RegisterInput = { type: 'read' }
const write = (value: string): RegisterInput => ({ type: 'write', value })
