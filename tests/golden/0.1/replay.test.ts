import { expect, it } from 'vitest'
import { toMarkedJson } from '../../../src/drivers/cluster/connection/marked-json.ts'
import { upgradingMachine } from '../../../src/drivers/cluster/format-1/upgrading-machine.ts'
import { clusterMachine } from '../../../src/drivers/cluster/state-machine/state-machine.ts'

const stamp = { term: 1, nowMs: 100 }
const number = (sequence) => ({ session: 'feedc0de-2', sequence, lowest: 1 })
const put = (value, expected) => [[{ space: 's', key: 'k', value, expected }]]
const lease = (attemptId) => [{ name: 'n', ttlMs: 1_000, attemptId, queueForMs: 500 }]
const log = [
  { v: 1, call: 'clock.lead', with: [1, 'a', 'a:1', 'feedc0de'] },
  ...[
    { call: 'sessions.open', with: [] },
    { call: 'leases.acquire', with: lease('first') },
    { call: 'leases.acquire', with: lease('refused') },
    { call: 'records.putAll', with: put('one', 'absent') },
    { call: 'records.increment', with: ['s', 'sum', 5n], number: number(1) },
    { call: 'records.increment', with: ['s', 'sum', 5n], number: number(1) },
    { call: 'records.putAll', with: put('two', 2n) },
    { call: 'records.putAll', with: put('conflict', 2n) },
    { call: 'records.putAll', with: put('stale leader', 'any'), stamp: { term: 0, nowMs: 100 } },
  ].map((command) => ({ v: 1, in: 'shop', stamp, ...command })),
  { v: 2, call: 'clock.tick', with: [], stamp },
].map((command) => new TextEncoder().encode(toMarkedJson(command)))

it.each(log.map((_, index) => index))(
  'a member that restarts from a snapshot before entry %i of the old log gets the same state',
  (restartAt) => {
    let machine = clusterMachine()
    let host = upgradingMachine(machine)
    for (const [index, command] of log.entries()) {
      if (index === restartAt) {
        const pieces = [...host.snapshot()]
        machine = clusterMachine()
        host = upgradingMachine(machine)
        host.restore(pieces)
      }
      host.apply(index + 1, command)
    }
    const { records, leases } = machine.keyspace('shop')
    expect(records.get('s', 'k')).toMatchObject({ value: 'two', version: 3n })
    expect(records.get('counters-0.1', '1:s/sum')).toMatchObject({ value: '5' })
    expect(leases.read('n', 100)).toMatchObject([{ token: 1n }])
  },
)
