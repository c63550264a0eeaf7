import { expect, it, vi } from 'vitest'
import { antiEntropy } from '../../../../src/core/protocols/keyspace/anti-entropy.ts'
import type { Context } from '../../../../src/core/protocols/keyspace/context.ts'
import { createCoordinator } from '../../../../src/core/protocols/keyspace/coordinator.ts'
import { foundingState } from '../../../../src/core/protocols/keyspace/keyspace.ts'
import { createReplica } from '../../../../src/core/protocols/keyspace/replica.ts'

it('a former leader lets go of the iterator of its sweep, which would keep deleted keys in memory', () => {
  const members = ['a']
  const replica = createReplica(0, foundingState(members))
  const times = { timeoutMs: 100, retryMs: 10, everyMs: 10 }
  const context: Context = {
    settings: { self: 'a', members, incarnation: 'a', isDurable: false, ...times },
    member: 0,
    replica,
    nowMs: 0,
    wallMs: () => 0,
    unique: () => '',
    takesWrites: () => true,
    send() {},
    sendDurable() {},
  }
  const coordinator = createCoordinator(context, antiEntropy(context))
  function lead(): void {
    const request = { key: 'x', consistency: 'serial' } as const
    coordinator.receive('a', { type: 'ask', call: '', request, needs: [0], silent: [] })
    coordinator.sweep()
  }
  for (let key = 0; key < 5_000; key += 1)
    replica.write(0, `${key}`, { value: 'v', isExclusive: true })
  const iterators = vi.spyOn(replica.entries, 'keys')
  lead()
  replica.raiseTerm(1)
  coordinator.sweep()
  lead()
  expect(iterators).toHaveBeenCalledTimes(2)
})
