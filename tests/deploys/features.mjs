/**
 * The features that keep state in the processes, each as a program for `rollingDeploy`.
 *
 *   define(context)  defines it on a node, and returns its commands. `write(key)` stores a key, `has(key)` looks for it.
 *   names            `new`: a successor has a new name, and starts first. `overlap`: the same name, and starts first.
 *                    `fixed`: the same name, so its predecessor stops first. Folder and ports are always new.
 *   admit, dismiss   what the operator does after the successor's start, and before the predecessor's stop.
 *   mayMiss          it is a cache, so it may lose a key, but never has a wrong value.
 */
const founders = ['a1', 'b1', 'c1']
const copies = { members: founders, copies: 3 }
const secret = 's'.repeat(32)

const asStore = (store) => ({
  write: (key) => store.set(key, key),
  async has(key) {
    const value = await store.get(key)
    if (value !== undefined && value !== key) throw new Error(`${key} has the value ${value}`)
    return value === key
  },
})

const stateMachine = (protocol) => ({
  names: 'new',
  define({ api, node, folder }) {
    const keys = api.stateMachine(node(), 'keys', {
      protocol: api[protocol]({ members: founders, folder, timeoutMs: 30_000 }),
      initial: {},
      apply: (state, key) => (state[key] = (state[key] ?? 0) + 1),
    })
    return {
      write: (key) => keys.run(key, { id: key }),
      has: (key) => keys.read((state) => state[key] === 1),
      changeMembers: keys.changeMembers,
    }
  },
  dismiss: ({ staying, successor }) =>
    staying[0].call(
      'changeMembers',
      [...staying, successor].map(({ name }) => name),
    ),
})

const gossip = (names) => ({
  names,
  define({ api, node }) {
    const { state } = api.gossip(node(), 'keys', { state: api.orSet() })
    return { write: (key) => state.add(key), has: (key) => state.has(key) }
  },
})

const hashTable = (names) => ({
  names,
  define: ({ api, node }) => asStore(api.dht(node(), 'keys', { copies: 2 })),
})

const membership = (detector) => ({
  names: 'new',
  async define({ api, node }) {
    const group = api.membership(node(), 'shops', { detector: detector(api) })
    await group.join()
    return {
      write() {},
      has: () => true,
      members: () => group.current().map(({ process }) => process),
    }
  },
  listsMembers: true,
})

export const features = {
  'state machine on Raft': stateMachine('raft'),
  'state machine on Paxos': stateMachine('paxos'),
  'cluster driver': {
    names: 'new',
    async define({ api, node, name, folder, addresses, runtime }) {
      const peers = Object.fromEntries(founders.map((id) => [id, addresses[id]]))
      const member = await api.clusterMember(runtime, {
        id: name,
        listen: addresses[name],
        folder,
        secret,
        ...(founders.includes(name) && { peers }),
      })
      const access = { members: Object.values(addresses), secret }
      const client = node({ otherwise: api.cluster({ ...access, callTimeoutMs: 30_000 }) })
      const operator = api.clusterOperator(runtime, access)
      const records = () => client.port('records')
      return {
        write: async (key) => void (await (await records()).add('keys', key, { by: 1 })),
        has: async (key) => (await (await records()).get('keys', key))?.value === '1',
        async add(id) {
          await operator.addLearner(id, addresses[id])
          await operator.promote(id)
        },
        remove: (id) => operator.remove(id),
        close: () => Promise.all([operator.close(), member.close()]),
      }
    },
    admit: ({ staying, successor }) => staying[0].call('add', successor.name),
    dismiss: ({ staying, predecessor }) => staying[0].call('remove', predecessor.name),
  },
  keyspace: {
    names: 'fixed',
    define: ({ api, node, folder }) =>
      asStore(api.keyspace(node(), 'keys', { ...copies, folder, consistency: 'linearizable' })),
  },
  'replicated sessions': {
    names: 'fixed',
    define({ api, node, folder }) {
      const store = api.replicated({ ...copies, folder })
      const logins = api.sessions(node(), 'logins', { idleMs: 3_600_000, store })
      return {
        write: async (key) => (await logins.create({ key })).id,
        has: async (key, id) => (await logins.get(id))?.data.key === key,
      }
    },
  },
  'cache with copies': {
    names: 'fixed',
    define: ({ api, node }) =>
      asStore(api.cache(node(), 'keys', { ...copies, freshMs: 3_600_000, timeoutMs: 30_000 })),
  },
  'MESI cache': {
    names: 'new',
    mayMiss: true,
    define: ({ api, node }) =>
      asStore(api.cache(node(), 'keys', { coherence: 'mesi', freshMs: 3_600_000 })),
  },
  gossip: gossip('new'),
  'gossip with overlapping names': gossip('overlap'),
  'hash table': hashTable('new'),
  'hash table with overlapping names': hashTable('overlap'),
  'leased membership': membership((api) => api.leased({ ttlMs: 10_000 })),
  'SWIM membership': membership((api) => api.swim()),
  'transactional store': {
    names: 'new',
    size: 1,
    define({ api, node }) {
      const store = api.transactionalStore(node(), 'keys', { control: api.mvcc() })
      return asStore({
        set: (key, value) => store.run((tx) => tx.set(key, value)),
        get: (key) => store.run((tx) => tx.get(key)),
      })
    },
  },
}

/** Runs one process of a feature. @param makeNode takes further options of the node. */
export async function startProgram(feature, context, makeNode) {
  let made
  const node = (options) => {
    made ??= makeNode(options)
    return made
  }
  const commands = await features[feature].define({ ...context, node })
  await made.start()
  return {
    ...commands,
    async stop() {
      await made.stop()
      await commands.close?.()
    },
  }
}
