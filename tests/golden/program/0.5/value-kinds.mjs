/** Stores, caches, sessions and limiters. See `../store-kinds.mjs` for the form. */
import assert from 'node:assert/strict'
import { promisify } from 'node:util'
import { lossless } from 'holdfast/codecs'
import { cache, central, sessions, store } from 'holdfast/data'
import { limiter, slidingWindow, tokenBucket } from 'holdfast/resilience'
import {
  expressRateLimitStore,
  expressSessionStore,
  fastifySessionStore,
  keyvStore,
} from 'holdfast/stores'
import { decadesMs, isRich, rich, secrets, text } from '../0.3/shared.mjs'
import { all } from '../waiting.mjs'

/** Too long for the key of a record or cache entry. */
const longKey = `long ${text}`.repeat(100)
const dayMs = 86_400_000

export const kinds = {
  'plain and encrypted store entries': {
    needs: ['records'],
    expected: {
      entries: [
        ['', 'write'],
        ['\0', 'write'],
        ['expiring', 'write'],
        ['long', 'write'],
      ],
      updated: 'write read',
      isAdded: { expired: true, expiring: false },
      encrypted: true,
    },
    define({ node, newNode, mode }) {
      const codes = store(node, 'codes')
      const drafts = store(newNode({ namespace: 'drafts', secrets }), 'drafts', { codec: lossless })
      return {
        async write() {
          for (const key of ['', '\0', longKey]) await codes.set(key, mode)
          await codes.set('expiring', mode, { ttlMs: decadesMs })
          await codes.set('expired', mode, { ttlMs: 1 })
          await drafts.set('ann', rich())
        },
        read: async () => ({
          entries: (await all(codes.list())).map(({ key, value }) => [
            key === longKey ? 'long' : key,
            value,
          ]),
          updated: await codes.update(longKey, (old) => `${old} ${mode}`),
          isAdded: {
            expired: await codes.add('expired', mode),
            expiring: await codes.add('expiring', mode),
          },
          encrypted: isRich(await drafts.take('ann')),
        }),
      }
    },
  },
  'entries of Keyv, express-session and @fastify/session': {
    needs: ['records'],
    expected: { page: text, express: ['write', null], fastify: 'write' },
    define({ node, mode }) {
      const pages = Object.assign(keyvStore(node, 'pages'), { namespace: 'keyv' })
      const [express, fastify] = [
        expressSessionStore(node, 'express'),
        fastifySessionStore(node, 'fastify'),
      ]
      const cookie = { originalMaxAge: decadesMs, expires: new Date(Date.now() + decadesMs) }
      return {
        async write() {
          await pages.set('keyv:/about', text, decadesMs)
          for (const id of ['kept', 'destroyed']) await express.set(id, { cookie, by: mode })
          await express.destroy('destroyed')
          await promisify(fastify.set)('kept', { cookie, by: mode })
        },
        read: async () => ({
          page: await pages.get('keyv:/about'),
          express: [(await express.get('kept')).by, (await express.get('destroyed')) ?? null],
          fastify: (await promisify(fastify.get)('kept')).by,
        }),
      }
    },
  },
  'cache entries with tags and long keys': {
    needs: ['cache'],
    expected: { stored: ['write', 'write', 'read'], afterDeleteTag: ['read', 'write', 'read'] },
    define({ node, mode }) {
      const pages = cache(node, 'pages', { freshMs: 1_000, load: () => mode })
      const tagsOf = { '/soap': ['product:7', longKey], [longKey]: [], '/towel': ['product:8'] }
      const getAll = () => pages.getAll(Object.keys(tagsOf))
      return {
        async write() {
          for (const [key, tags] of Object.entries(tagsOf))
            await pages.set(key, mode, { freshMs: 20 * dayMs, tags })
          await pages.deleteTag('product:8')
        },
        async read() {
          const stored = await getAll()
          await pages.deleteTag(longKey)
          return { stored, afterDeleteTag: await getAll() }
        },
      }
    },
  },
  'sessions with owners': {
    needs: ['records'],
    expected: { devices: ['phone'], isIdentified: true, isEnded: true },
    define({ node }, facts) {
      const options = { idleMs: dayMs, store: central(), owner: ({ user }) => user }
      const logins = sessions(node, 'devices', options)
      const create = async (device) => (await logins.create({ user: 'ann', device })).id
      return {
        async write() {
          await logins.end('ann', await logins.identify(await create('laptop')))
          return { id: await create('phone') }
        },
        async read() {
          const listed = await logins.list('ann')
          const isIdentified = listed[0].identifier === (await logins.identify(facts.id))
          await logins.end('ann', listed[0].identifier)
          const isEnded = (await logins.get(facts.id)) === undefined
          return { devices: listed.map(({ data }) => data.device), isIdentified, isEnded }
        },
      }
    },
  },
  'blocked limiter keys, and hits of rate limit stores': {
    needs: ['rates'],
    expected: { blocked: false, other: true, afterReset: true, hits: 2 },
    define({ node }) {
      const rate = tokenBucket({ count: 5, everyMs: 1_000 })
      const logins = limiter(node, 'logins', { rate, outage: 'refuse' })
      const isAllowed = async (key) => (await logins.take(key)).allowed
      const api = expressRateLimitStore(node, 'api')
      api.init({ windowMs: decadesMs })
      return {
        async write() {
          await logins.block('ann', { forMs: decadesMs })
          await api.increment(longKey)
        },
        read: async () => ({
          blocked: await isAllowed('ann'),
          other: await isAllowed('bob'),
          afterReset: await logins.reset('ann').then(() => isAllowed('ann')),
          hits: (await api.increment(longKey)).totalHits,
        }),
      }
    },
  },
  // A limit refills with the server's clock, so an old dump of a server only shows that the rows of both rules are usable.
  'rate limits whose rule has changed': {
    needs: ['rates'],
    expected: [true, true],
    define({ node, newStoppedNode }) {
      const rates = [
        slidingWindow({ count: 100, everyMs: 30 * dayMs }),
        tokenBucket({ count: 5, everyMs: dayMs }),
      ]
      const define = (owner) => limiter(owner, 'exports', { rate: rates[0], outage: 'refuse' })
      const exports = define(node)
      const take = async (rate, cost) => (await exports.take('ann', { rate, cost })).allowed
      return {
        async write() {
          await take(rates[0], 3)
          await take(rates[1], 1)
        },
        async read() {
          if (newStoppedNode) {
            const { remaining } = await define(newStoppedNode()).take('ann', { rate: rates[1] })
            assert.equal(remaining, 0)
          }
          return [await take(rates[1], 1), await take(rates[0], 1)]
        },
      }
    },
  },
}
