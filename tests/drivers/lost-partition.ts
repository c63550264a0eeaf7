/** A test fixture: an engine that lost its last writes has given a partition out again, under the same epoch. */
import { once } from 'node:events'
import { expect } from 'vitest'
import type { LogStore, Partition } from '../../src/core/ports/log-store.ts'

/** @param giveAway names another owner of partition 0 of the group `readers`, and leaves its epoch. */
export async function losesPartition(
  logs: LogStore,
  giveAway: () => Promise<unknown>,
): Promise<void> {
  await logs.declare('events', { partitions: 1 })
  let held: Partition | undefined
  const member = logs.join('events', 'readers', { ttlMs: 3_000 }, async (part) => {
    held ??= part
    await once(part.revoked, 'abort')
  })
  await expect.poll(() => held, { timeout: 20_000 }).toBeDefined()
  await giveAway()
  await expect.poll(() => held?.lost.aborted, { timeout: 20_000 }).toBe(true)
  await member.leave()
}
