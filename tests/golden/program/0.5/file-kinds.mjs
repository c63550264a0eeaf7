/** What is stored in files beside the engine. They travel in the facts. See `../store-kinds.mjs` for the form. */
import { join } from 'node:path'
import { lock, raft, stateMachine } from 'holdfast/coordination'
import { store } from 'holdfast/data'
import { cluster, clusterMember, clusterOperator } from 'holdfast/drivers/cluster'
import { onSqlite, packed, unpacked } from '../0.3/file-kinds.mjs'
import { text } from '../0.3/shared.mjs'

/** A group of one member. From version 2 on, each sale costs a fee. */
function openAccount({ newNode, newRuntime }, namespace, folder, { fee = 5, ...options }) {
  const node = newNode({ namespace, runtime: newRuntime({ process: 'one' }) })
  const account = stateMachine(node, 'account', {
    protocol: raft({ members: ['one'], folder, electionMs: 200, timeoutMs: 60_000 }),
    initial: { cents: 1_000 },
    apply(state, cents, { version }) {
      state.cents -= cents + (version >= 2 ? fee : 0)
      return state.cents
    },
    version: 2,
    ...options,
  })
  return { node, account }
}

export const kinds = {
  'state machines with versions and digests': {
    ...onSqlite,
    expected: { repeated: 795, next: 690, withOtherFee: 'stopped' },
    define(context, facts) {
      async function sell(folder, options, ...ids) {
        const { node, account } = openAccount(context, 'accounts', folder, options)
        const results = []
        await node.start()
        for (const id of ids) results.push(await account.run(100, { id }))
        await node.stop()
        return results
      }
      const copy = () => unpacked(context.folder, facts?.logs)
      return {
        async write() {
          const folder = copy()
          await sell(folder, { version: 1 }, 'first')
          await sell(folder, {}, 'second')
          return { logs: packed(folder) }
        },
        async read() {
          const [repeated, next] = await sell(copy(), {}, 'second', 'third')
          const withOtherFee = await sell(copy(), { fee: 6 }, 'third').catch(() => 'stopped')
          return { repeated, next, withOtherFee }
        },
      }
    },
  },
  'backups of state machines, and restored groups': {
    ...onSqlite,
    expected: { fromBackup: [895, 790], fromLog: [895, 790, 685] },
    define(context, facts) {
      async function sell(namespace, folder, backup, ...ids) {
        const { node, account } = openAccount(
          context,
          namespace,
          folder,
          backup ? { restore: JSON.parse(backup) } : {},
        )
        const results = []
        await node.start()
        for (const id of ids) results.push(await account.run(100, { id }))
        const next = JSON.stringify(await account.backup())
        await node.stop()
        return { results, backup: next }
      }
      const newFolder = (entries) => unpacked(context.folder, entries)
      return {
        async write() {
          const { backup } = await sell('original', newFolder(), undefined, 'first')
          const folder = newFolder()
          await sell('restored', folder, backup, 'second')
          return { backup, logs: packed(folder) }
        },
        read: async () => ({
          fromBackup: (await sell('restored-again', newFolder(), facts.backup, 'first', 'second'))
            .results,
          fromLog: (
            await sell('restored', newFolder(facts.logs), facts.backup, 'first', 'second', 'third')
          ).results,
        }),
      }
    },
  },
  'backups of a cluster': {
    ...onSqlite,
    expected: { note: text, hasTokenGrown: true },
    define({ newNode, node: { runtime }, folder }, facts) {
      const backups = unpacked(folder, facts?.backups)
      const file = join(backups, 'backup')
      async function start() {
        const listen = '127.0.0.1:0'
        const options = {
          id: 'one',
          listen,
          folder: unpacked(folder),
          electionMs: 200,
          peers: { one: listen },
        }
        const members = [
          (await clusterMember(runtime, { ...options, stateBytesMax: 50_000_000 })).address,
        ]
        const driver = cluster({ members })
        const node = newNode({ records: driver, leases: driver })
        const nextToken = async () =>
          await lock(node, 'invoice', { ttlMs: 5_000 }).run('42', ({ token }) => token)
        return {
          operator: clusterOperator(runtime, { members }),
          notes: store(node, 'notes'),
          nextToken,
        }
      }
      return {
        async write() {
          const { operator, notes, nextToken } = await start()
          await notes.set('ann', text)
          const token = String(await nextToken())
          await operator.backup(file)
          return { token, backups: packed(backups) }
        },
        async read() {
          const { operator, notes, nextToken } = await start()
          await operator.restore(file)
          return {
            note: await notes.get('ann'),
            hasTokenGrown: (await nextToken()) > BigInt(facts.token),
          }
        },
      }
    },
  },
}
