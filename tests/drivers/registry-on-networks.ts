/**
 * Registry cases for real networks, which can deliver a request long after it was sent, and part many processes at once.
 */

import type { Cutter } from '../../src/api/testing/engines.ts'
import { checkEqual } from '../../src/testing/conformance/assertions.ts'
import { eventually } from '../../src/testing/conformance/network-fixture.ts'
import {
  openSession,
  type RegistryCase,
} from '../../src/testing/conformance/registry/registry-fixture.ts'

const lateHeartbeat: RegistryCase = {
  name: 'a sign of life that arrives after the end does not bring the session back',
  shows: ['RG-5'],
  async run(fixture) {
    const { store, another, passMs, unique } = fixture
    const network = fixture.network as Cutter
    const key = unique('service')
    const other = await another()
    const session = await openSession(store, 1_000)
    await session.register(key, 'old')
    network.hold('requests')
    const isGone = async (): Promise<boolean> => (await other.list(key)).length === 0
    await eventually(fixture, 5_000, 'the entry is gone', isGone)
    network.heal()
    await passMs(300)
    checkEqual(await other.list(key), [], 'what others see')
  },
}

const manyEnds: RegistryCase = {
  name: 'a key that was a dead session’s stays with its new owner, however many ended with it',
  shows: ['RG-1'],
  async run(fixture) {
    const { store, another, network, passMs, unique } = fixture
    const key = unique('service')
    const other = await another()
    const next = await openSession(other)
    // More than the engine removes in one call.
    await Promise.all(Array.from({ length: 250 }, () => openSession(store, 1_000)))
    const last = await openSession(store, 3_000)
    await last.register(key, 'old')
    network?.cut()
    await passMs(4_000) // nobody asks meanwhile, so nothing is removed
    checkEqual(await next.register(key, 'new'), true, 'a free key')
    for (let polls = 0; polls < 4; polls += 1) await other.list(key)
    checkEqual((await other.list(key))[0]?.value, 'new', 'the entry')
    await next.close()
  },
}

export const networkRegistryCases: readonly RegistryCase[] = [lateHeartbeat, manyEnds]
