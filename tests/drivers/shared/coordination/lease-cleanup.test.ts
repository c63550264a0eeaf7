import { expect, it } from 'vitest'
import { UnavailableError } from '../../../../src/core/errors/errors.ts'
import type { Lease, LeaseStore } from '../../../../src/core/ports/lease-store.ts'
import { withCleanup } from '../../../../src/drivers/shared/coordination/lease-cleanup.ts'
import { withLeases } from '../../../scenarios/lease/lease-fixture.sim.ts'

/** Longer than any test: as if it lived as long as its process. */
const ttlMs = 86_400_000

async function taken(store: LeaseStore, attemptId: string): Promise<Lease> {
  const { lease } = await store.acquire({ name: 'stock', ttlMs, attemptId })
  if (lease) return lease
  throw new Error('it is held')
}

it(
  'LE-3: what could not be given back while the engine was away is given back later',
  withLeases(async ({ runtime, store, connection, passMs }) => {
    const cleaned = withCleanup(runtime, store)
    const lease = await taken(cleaned, 'one')
    connection.isDown = true
    await expect(cleaned.release(lease)).rejects.toBeInstanceOf(UnavailableError)
    await passMs(25_000)
    connection.isDown = false
    expect(await store.read('stock')).toHaveLength(1)
    await passMs(10_001)
    await taken(store, 'two')
    const { length } = connection.arrived
    await passMs(60_000)
    expect(connection.arrived).toHaveLength(length)
  }),
)

it(
  'LK-4: who repeats a release in time gets its answer, and nobody is asked again',
  withLeases(async ({ runtime, store, connection, passMs }) => {
    const cleaned = withCleanup(runtime, store)
    const lease = await taken(cleaned, 'one')
    connection.isDown = true
    await expect(cleaned.release(lease)).rejects.toBeInstanceOf(UnavailableError)
    await passMs(5_000)
    connection.isDown = false
    expect(await cleaned.release(lease)).toEqual({ held: true })
    await taken(store, 'two')
    const { length } = connection.arrived
    await passMs(60_000)
    expect(connection.arrived).toHaveLength(length)
    expect(await store.read('stock')).toHaveLength(1)
  }),
)
