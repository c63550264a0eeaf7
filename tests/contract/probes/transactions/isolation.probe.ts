import { mvcc, transaction, transactionalStore } from '../../../../src/api/transactions.ts'
import { check, eventually, succeeds, watch } from '../../harness/checks.ts'
import { probe } from '../../probe.ts'
import { databaseOf } from './application.ts'

const define = (setup, name = 'withdraw', limit = { timeoutMs: 60_000 }) =>
  transaction(setup.node, name, {
    database: databaseOf(setup),
    isolation: setup.version === 1 ? 'read committed' : 'serializable',
    ...limit,
  })
const select = (tx) => tx.query('SELECT 1')
const defineStore = ({ node }, name = 'seats', limit = { timeoutMs: 60_000 }) =>
  transactionalStore(node, name, { control: mvcc(), ...limit })

export const probes = [
  probe({
    name: 'isolation',
    covers: ['transaction'],
    engines: ['postgres', 'mysql'],
    callback: 'caller',
    define,
    run: (withdraw, { id }, { callback }) =>
      withdraw.run((tx) => select(tx).then(() => callback(id))),
    waits: {
      'run: signal': (withdraw, _, limit) => withdraw.run(select, limit),
      'run: timeoutMs': (_, __, limit, setup) => define(setup, 'limited', limit).run(select),
    },
    cases: {
      async 'shutdown/rollback'(scene) {
        const own = await scene.start()
        scene.block('first')
        const call = watch(own.run('first'))
        await scene.entered('first')
        await succeeds(own.node.stop({ drainMs: 200 }), 'stop()')
        await eventually(() => call.isSettled, 'the transaction keeps its locks after the stop')
        check(call.error?.code === 'closed', 'it did not fail as closed', call.error)
      },
    },
  }),
  probe({
    name: 'isolation',
    variant: 'afterCommit',
    covers: ['transaction'],
    engines: ['postgres'],
    callback: 'caller',
    define,
    run: (withdraw, { id }, { callback }) =>
      withdraw.run((_, { afterCommit }) => afterCommit(() => callback(id))),
  }),
  probe({
    name: 'transactional store',
    covers: ['transactionalStore'],
    isExperimental: true,
    engines: ['postgres'],
    callback: 'caller',
    define: defineStore,
    run: (seats, { key, id }, { callback }) =>
      seats.run((tx) => tx.set(key, id).then(() => callback(id))),
    waits: {
      'run: signal': (seats, key, limit) => seats.run((tx) => tx.set(key, 1), limit),
      'run: timeoutMs': (_, key, limit, setup) =>
        defineStore(setup, 'limited', limit).run((tx) => tx.set(key, 1)),
    },
  }),
]
