/**
 * How each feature takes a value in one process, and gives it out in another. `api` may be that of an earlier release.
 */
import { expect } from 'vitest'

export interface Process {
  readonly api
  readonly node
  readonly isReader: boolean
  readonly database?: unknown
  /** Runs the work in a transaction of the application's database. Absent on an engine without SQL. */
  readonly inTransaction?: (work: (tx) => unknown) => Promise<unknown>
}

export interface Carrier {
  write(id: string, value: unknown): Promise<unknown>
  read(id: string): Promise<unknown>
}

export interface Feature {
  /** A port, `shared` for any general engine, or `sql` for one with durable transactions. */
  readonly needs: 'cache' | 'queues' | 'logs' | 'shared' | 'sql' | 'search'
  define(process: Process): Carrier
}

const poll = { timeout: 15_000, interval: 5 }
const concurrency = 4

/** For a feature that delivers its values. */
function inbox() {
  const received = new Map<string, unknown>()
  return {
    receive: (value, { id }) => void received.set(id, value),
    async read(id: string) {
      await expect.poll(() => received.has(id), poll).toBe(true)
      return received.get(id)
    },
  }
}

function queueOf({ api, node, isReader }: Process, name: string) {
  const queue = api.queue(node, name)
  const { receive, read } = inbox()
  if (isReader) queue.consume(receive, { concurrency })
  return { queue, read }
}

const cacheOf = (name: string, optionsOf: (api) => object, write = 'set'): Feature => ({
  needs: 'cache',
  define({ api, node }) {
    const cache = api.cache(node, name, { freshMs: 600_000, ...optionsOf(api) })
    return {
      write: (id, value) => cache.set(id, value, write === 'tagged' ? { tags: ['all'] } : {}),
      // The second read is a hit of the near tier.
      read: (id) => cache.get(id).then(() => cache.get(id)),
    }
  },
})

/** The input goes through a result, to a later step. */
function durable(transaction, name: string): Carrier {
  return {
    write: (id, value) => transaction.run(value, { id }),
    read: async (id) => (await transaction.wait(id)).results[name],
  }
}

const ids = new Map<string, string>()

export const features: Record<string, Feature> = {
  cache: cacheOf('shared', () => ({})),
  'cache with a near tier': cacheOf('near', (api) => ({ near: api.lru({ entriesMax: 100 }) })),
  'cache with tags': cacheOf('tagged', () => ({}), 'tagged'),

  store: {
    needs: 'shared',
    define({ api, node }) {
      const store = api.store(node, 'store')
      const long = (id: string) => (id.endsWith('1') ? id.padEnd(500, 'x') : id)
      return {
        async write(id, value) {
          await store.set(long(id), value)
          await store.update(long(id), (present) => present)
        },
        read: (id) => store.get(long(id)),
      }
    },
  },

  sessions: {
    needs: 'shared',
    define({ api, node }) {
      const sessions = api.sessions(node, 'sessions', { idleMs: 600_000 })
      return {
        write: async (id, value) => ids.set(id, (await sessions.create(value)).id),
        read: async (id) => (await sessions.get(ids.get(id))).data,
      }
    },
  },

  configuration: {
    needs: 'shared',
    define({ api, node }) {
      const configuration = api.configuration(node, 'configuration', { initial: { id: '' } })
      return {
        write: (id, value) => configuration.update(() => ({ id, value })),
        async read(id) {
          await expect.poll(() => configuration.current().id, poll).toBe(id)
          return configuration.current().value
        },
      }
    },
  },

  queue: {
    needs: 'queues',
    define(process) {
      const { queue, read } = queueOf(process, 'queue')
      return { write: (id, value) => queue.send(value, { id }), read }
    },
  },

  topic: {
    needs: 'logs',
    define({ api, node, isReader }) {
      const topic = api.topic(node, 'topic')
      const { receive, read } = inbox()
      if (isReader) topic.group('reader', { start: 'oldest' }).consume(receive, { concurrency })
      return { write: (id, value) => topic.send(value, { id }), read }
    },
  },

  outbox: {
    needs: 'sql',
    define(process) {
      const { queue, read } = queueOf(process, 'relayed')
      const outbox = process.api.outbox(process.node, 'outbox')
      return {
        write: (id, value) => process.inTransaction((tx) => outbox.send(tx, queue, value, { id })),
        read,
      }
    },
  },

  'transactional message': {
    needs: 'shared',
    define(process) {
      const { queue: to, read } = queueOf(process, 'confirmed')
      const options = { to, checkBack: () => 'commit' }
      const message = process.api.transactionalMessage(process.node, 'message', options)
      return { write: (id, value) => message.send(value, () => {}, { id }), read }
    },
  },

  saga: {
    needs: 'shared',
    define: ({ api, node }) =>
      durable(
        api
          .saga(node, 'saga', { version: 1 })
          .step('first', { run: (input) => input, compensate() {} })
          .step('second', { run: (_, { results }) => results.first }),
        'second',
      ),
  },

  tcc: {
    needs: 'sql',
    define: ({ api, node }) =>
      durable(
        api
          .tcc(node, 'tcc', { version: 1 })
          .step('first', { try: (input) => input, confirm() {}, cancel() {} }),
        'first',
      ),
  },

  idempotency: {
    needs: 'shared',
    define({ api, node }) {
      const keys = api.idempotency(node, 'keys', { ttlMs: 60_000 })
      const run = async (id: string, value?: unknown) =>
        (await keys.run(id, {}, () => value)).response
      return { write: run, read: run }
    },
  },

  participant: {
    needs: 'sql',
    define({ api, node, database, inTransaction }) {
      const participant = api.participant(node, 'participant', { database })
      const apply = (id: string, value?: unknown) =>
        inTransaction((tx) => participant.apply(tx, id, () => value))
      return { write: apply, read: apply }
    },
  },

  'event sourcing': {
    needs: 'sql',
    define({ api, node }) {
      const options = { initial: null, apply: (_, event) => event }
      const aggregate = api.aggregate(node, 'aggregate', options)
      return {
        write: (id, value) => aggregate.run(id, () => [value]),
        read: (id) => aggregate.get(id),
      }
    },
  },

  search: {
    needs: 'search',
    define({ api, node }) {
      const index = api.searchIndex(node, 'index', { fields: { id: 'keyword' } })
      return {
        write: (id, value) => index.set(id, { id, value }),
        read: async (id) => (await index.find('', { where: { id } })).hits[0].document.value,
      }
    },
  },

  call: {
    needs: 'shared',
    define({ api, node, isReader }) {
      const service = api.service('echo', { procedures: { send: api.procedure() } })
      const { receive, read } = inbox()
      if (isReader) api.serve(node, service, { send: ({ id, value }) => receive(value, { id }) })
      const calls = api.client(node, service, { timeoutMs: 60_000 })
      return { write: (id, value) => calls.send({ id, value }), read }
    },
  },
}
