import assert from 'node:assert/strict'
import { promisify } from 'node:util'
import {
  expressRateLimitStore,
  expressSessionStore,
  fastifyRateLimitStore,
  fastifySessionStore,
  keyvStore,
  throttlerStorage,
} from '../../../../src/api/stores.ts'
import { probe } from '../../probe.ts'

const shared = {
  name: 'key-value stores and their adapters',
  engines: ['redis'],
  keys: 'repeatable',
  isSimulated: true,
} as const
const hourMs = 3_600_000

export const probes = [
  probe({
    ...shared,
    variant: 'Keyv',
    covers: ['keyvStore'],
    define: ({ node }) => keyvStore(node, 'pages'),
    run: (pages, { key, id }, { version }) => pages.set(key, id, hourMs * version),
    reads: { get: (pages, key) => pages.get(key), has: (pages, key) => pages.has(key) },
    register: {
      write: (pages, key, value) => pages.set(key, value),
      remove: (pages, key) => pages.delete(key),
      read: (pages, key) => pages.get(key),
    },
    writes: {
      methods: {
        set: (pages, key, value) => pages.set(key, value),
        setMany: (pages, key, value) => pages.setMany([{ key, value }]),
        delete: (pages, key) => pages.delete(key),
        deleteMany: (pages, key) => pages.deleteMany([key]),
      },
      state: (pages, key) => pages.get(key),
    },
  }),
  probe({
    ...shared,
    variant: 'session stores',
    covers: ['expressSessionStore', 'fastifySessionStore'],
    define: ({ node, version }) => ({
      express: expressSessionStore(node, 'express', { idleMs: hourMs * version }),
      fastify: fastifySessionStore(node, 'fastify', { idleMs: hourMs * version }),
    }),
    run: ({ express, fastify }, { key, id }) =>
      Promise.all([express.set(key, { id, cookie: {} }), promisify(fastify.set)(key, { id })]),
    reads: {
      get: ({ fastify }, key) => promisify(fastify.get)(key),
      all: ({ express }) => express.all(),
    },
    register: {
      write: ({ express }, key, value) => express.set(key, { value, cookie: {} }),
      remove: ({ express }, key) => express.destroy(key),
      read: async ({ express }, key) => (await express.get(key))?.value,
    },
    writes: {
      methods: {
        set: ({ express }, key, value) => express.set(key, { value, cookie: {} }),
        touch: ({ express }, key, value) => express.touch(key, { value, cookie: {} }),
        destroy: ({ express }, key) => express.destroy(key),
      },
      state: async ({ express }, key) => (await express.get(key))?.value,
    },
  }),
  probe({
    ...shared,
    variant: 'rate limit stores',
    covers: ['expressRateLimitStore', 'fastifyRateLimitStore', 'throttlerStorage'],
    engines: ['redis', 'postgres'],
    define: ({ node, version }) => ({
      express: expressRateLimitStore(node, 'api'),
      fastify: new (fastifyRateLimitStore(node, 'api'))({
        timeWindow: hourMs * version,
        max: 1_000,
      }),
      nest: throttlerStorage(node, 'api'),
    }),
    async run({ express, fastify, nest }, { key }) {
      const counts = await Promise.all([
        express.increment(key),
        promisify(fastify.incr).call(fastify, key),
        nest.increment(key, hourMs, 1_000, 0, 'default'),
      ])
      assert(counts.every((count) => (count.totalHits ?? count.current) > 0))
    },
    reads: { get: ({ express }, key) => express.get(key) },
    register: {
      write: ({ express }, key, length) =>
        Promise.all([
          express.resetKey(key),
          ...Array.from({ length }, () => express.increment(key)),
        ]),
      remove: ({ express }, key) => express.resetKey(key),
      read: async ({ express }, key) => (await express.get(key))?.totalHits,
    },
    writes: {
      methods: {
        increment: async ({ express }, key) => (await express.increment(key)).totalHits,
        decrement: ({ express }, key) => express.decrement(key),
        resetKey: ({ express }, key) => express.resetKey(key),
      },
      state: async ({ express }, key) => (await express.get(key))?.totalHits,
    },
  }),
]
