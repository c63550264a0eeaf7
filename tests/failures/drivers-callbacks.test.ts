import { rabbitmq } from '../../src/api/drivers/rabbitmq.ts'
import { raftHost } from '../../src/api/protocol-hosts/raft.ts'
import { loadTls } from '../../src/core/runtime/tls/credentials.ts'
import { oddValueTests } from './odd-values.ts'

const nothing = new Uint8Array()

/** A Raft group of one, with some of its machine replaced. */
function member({ runtime, observer }, machine = {}) {
  const address = `${runtime.identity.machine}:7000`
  return raftHost({
    runtime,
    observer,
    id: 'a',
    clusterId: 'test',
    folder: '/raft',
    listen: address,
    secrets: [new Uint8Array(32)],
    bootstrap: {
      voters: ['a'],
      outgoing: [],
      learners: [],
      addresses: { a: address },
      retired: [],
    },
    machine: {
      apply: () => nothing,
      snapshot: () => [nothing],
      restore: async () => {},
      ...machine,
    },
  })
}

function connecting(connect) {
  return async ({ another, fail }) => {
    await using other = another({ queues: rabbitmq(connect(fail)) })
    await (await other.port('queues')).stats('orders')
  }
}

function listening(listener) {
  return async ({ node, fail }) => {
    await using host = await member(node)
    await host.propose(nothing, { timeoutMs: 5_000 })
    host.observe(listener(fail))
    await host.change(
      { kind: 'add-learner', member: 'b', address: 'elsewhere:7000' },
      { timeoutMs: 5_000 },
    )
  }
}

oddValueTests({
  'tls function': ({ fail }) => loadTls(fail, 'server'),
  'async tls function': ({ fail }) => loadTls(async () => fail(), 'server'),
  'connect function of rabbitmq()': connecting((fail) => fail),
  'async connect function of rabbitmq()': connecting((fail) => async () => fail()),
  'apply of a Raft machine': async ({ node, fail }) => {
    await using host = await member(node, { apply: fail })
    await host.propose(nothing, { timeoutMs: 5_000 })
  },
  'snapshot of a Raft machine': async ({ node, fail }) => {
    await using host = await member(node, { snapshot: fail })
    await host.propose(nothing, { timeoutMs: 5_000 })
    await host.compact()
  },
  'listener of a Raft member': listening((fail) => fail),
  'async listener of a Raft member': listening((fail) => async () => fail()),
})
