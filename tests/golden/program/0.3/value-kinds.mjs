/** Codecs, headers and dead letters of topics. See `../store-kinds.mjs` for the form. */
import { refuse } from 'holdfast'
import { lossless, plainText, rawBytes } from 'holdfast/codecs'
import { configuration } from 'holdfast/coordination'
import { aggregate, cache, central, searchIndex, sessions } from 'holdfast/data'
import { outbox, queue, topic } from 'holdfast/messaging'
import { idempotency } from 'holdfast/transactions'
import { all, until, yearMs } from '../waiting.mjs'
import { isRich, leaveInOutbox, rich, text } from './shared.mjs'

const codec = lossless
const jpeg = Uint8Array.of(0xff, 0xd8, 0x00, 0x80)
const hexOf = (bytes) => Buffer.from(bytes).toString('hex')
const headers = { 'x-tenant': 'eu' }
const retained = { retainMs: 10 * yearMs, partitions: 1 }
const groupOf = (events) => events.group('reader', { start: 'oldest' })

/** Receives `count` messages, as `[payload, context]`. */
async function receive(source, count = 1) {
  const got = []
  source.consume((...message) => void got.push(message), { concurrency: 1 })
  await until(() => got.length >= count)
  return got
}

const messages = {
  'messages with codecs': {
    needs: ['queues'],
    expected: { lossless: true, text, bytes: 'ffd80080', tenant: 'eu' },
    define({ node }) {
      const values = queue(node, 'values', { codec })
      const lines = queue(node, 'lines', { codec: plainText })
      const scans = queue(node, 'scans', { codec: rawBytes })
      return {
        async write() {
          await Promise.all([values.send(rich()), lines.send(text), scans.send(jpeg, { headers })])
        },
        async read() {
          const [[[value]], [[line]], [[scan, context]]] = await Promise.all(
            [values, lines, scans].map((source) => receive(source)),
          )
          const tenant = context.headers['x-tenant']
          return { lossless: isRich(value), text: line, bytes: hexOf(scan), tenant }
        },
      }
    },
  },
  'topics with codecs and headers': {
    needs: ['logs'],
    expected: { lossless: true, bytes: 'ffd80080', key: 'holdfast-base64:AP8=', tenant: 'eu' },
    define({ node }) {
      const values = topic(node, 'changes', { ...retained, codec })
      const photos = topic(node, 'photos', { ...retained, codec: rawBytes })
      return {
        async write() {
          await values.send(rich())
          await photos.send(jpeg, { key: 'holdfast-base64:AP8=', headers })
        },
        async read() {
          const [[[value]], [[photo, context]]] = await Promise.all(
            [values, photos].map((events) => receive(groupOf(events))),
          )
          const [key, tenant] = [context.key, context.headers['x-tenant']]
          return { lossless: isRich(value), bytes: hexOf(photo), key, tenant }
        },
      }
    },
  },
  // The large letter does not fit a queue message, so a part of it is in `records`.
  'dead letters of topics': {
    needs: ['logs'],
    expected: {
      dead: [
        ['large', 'unreadable'],
        ['small', 'unreadable'],
      ],
      redriven: [
        { id: 'large', key: 'ann', bytes: 150_000, last: 'ff', noteLength: 7_000 },
        { id: 'small', key: 'ann', bytes: 4, last: '80', noteLength: 3 },
      ],
    },
    define({ node, engine }) {
      const uploads = topic(node, 'uploads', { ...retained, codec: rawBytes })
      // There a message that waits behind a dead letter is not listed with it.
      const followers = engine === 'nats' ? { followers: 'continue' } : {}
      const group = uploads.group('reader', { start: 'oldest', ...followers })
      const send = (id, bytes, length) =>
        uploads.send(bytes, { id, key: 'ann', headers: { 'x-note': 'n'.repeat(length) } })
      const shown = ([bytes, { id, key, headers }]) => ({
        id,
        key,
        bytes: bytes.length,
        last: hexOf(bytes.slice(-1)),
        noteLength: headers['x-note'].length,
      })
      return {
        async write() {
          const consumer = group.consume(() => refuse('unreadable'), { concurrency: 1 })
          await send('large', new Uint8Array(150_000).fill(0xff), 7_000)
          await send('small', jpeg, 3)
          await until(async () => (await group.stats()).dead === 2)
          await consumer.stop()
        },
        async read() {
          const dead = (await all(group.deadLetters())).map(({ id, reason }) => [id, reason])
          await group.redrive('all')
          const redriven = (await receive(group, 2)).map(shown)
          return {
            dead: dead.sort(),
            redriven: redriven.sort((one, other) => one.id.localeCompare(other.id)),
          }
        },
      }
    },
  },
  // Both are `a.b.c`. The reader asks in the other order, so only the stored labels can tell them apart.
  'dead letters of groups with the same label': {
    needs: ['logs'],
    expected: { first: ['of a.b'], second: ['of a'] },
    define({ node }) {
      const [first, second] = [topic(node, 'a.b', retained), topic(node, 'a', retained)]
      const group = (events) => events.group(events === first ? 'c' : 'b.c', { start: 'oldest' })
      const dead = async (events) => (await all(group(events).deadLetters())).map(({ id }) => id)
      return {
        async write() {
          for (const events of [first, second]) {
            const consumer = group(events).consume(() => refuse('unreadable'), { concurrency: 1 })
            await events.send(text, { id: `of ${events.name}` })
            await until(async () => (await dead(events)).length === 1)
            await consumer.stop()
          }
        },
        read: async () => ({ second: await dead(second), first: await dead(first) }),
      }
    },
  },
  'outbox rows with a codec and a version': {
    needs: ['database'],
    expected: { upgraded: 'ffd80080', tenant: 'eu' },
    define({ newNode, own, mode }) {
      const node = newNode({ namespace: 'archive' })
      const later = { version: 3, upgrade: { 2: (bytes) => ({ upgraded: hexOf(bytes) }) } }
      const versioned = mode === 'write' ? { version: 2 } : later
      const scans = queue(node, 'scans', { codec: rawBytes, ...versioned })
      const relay = outbox(node, 'scans')
      return {
        write: () => leaveInOutbox(own, relay, (tx) => relay.send(tx, scans, jpeg, { headers })),
        async read() {
          const [[scan, context]] = await receive(scans)
          return { ...scan, tenant: context.headers['x-tenant'] }
        },
      }
    },
  },
}

const data = {
  'cache entries with a codec': {
    needs: ['cache'],
    expected: true,
    define({ node }) {
      const prices = cache(node, 'prices', { freshMs: 30 * 86_400_000, load: rich, codec })
      const get = async () => isRich(await prices.get('soap'))
      return { write: get, read: get }
    },
  },
  'configuration and sessions with a codec': {
    needs: ['records'],
    expected: { configuration: true, session: true },
    define({ node }, facts) {
      const limits = configuration(node, 'limits', { initial: { text: '' }, codec })
      const carts = sessions(node, 'carts', { idleMs: 86_400_000, store: central(), codec })
      return {
        async write() {
          await limits.update(rich)
          return { id: (await carts.create(rich())).id }
        },
        read: async () => ({
          configuration: isRich(limits.current()),
          session: isRich((await carts.get(facts.id))?.data),
        }),
      }
    },
  },
  'idempotency answers with a codec': {
    needs: ['records'],
    not: ['etcd', 'zookeeper'],
    expected: { status: 'replayed', response: true },
    define({ node }) {
      const quotes = idempotency(node, 'quote', { ttlMs: 10_000, codec })
      async function quote() {
        const { status, response } = await quotes.run('request-1', rich(), async () => rich())
        return { status, response: isRich(response) }
      }
      return { write: quote, read: quote }
    },
  },
  'event streams with a codec': {
    needs: ['database'],
    not: ['mariadb', 'mysql'],
    expected: [true],
    define({ node }) {
      const apply = (state, event) => [...state, isRich(event)]
      const wallets = aggregate(node, 'wallet', { initial: [], apply, codec })
      return {
        write: async () => void (await wallets.run('ann', () => [rich()])),
        read: () => wallets.get('ann'),
      }
    },
  },
  'search index with stems and phrases': {
    needs: ['search'],
    expected: { stem: ['a1', 'a2'], phrase: ['a1'], folded: ['a2'], document: true },
    define({ node }) {
      const options = { fields: { title: 'text' }, language: 'english', codec }
      const articles = searchIndex(node, 'articles', options)
      const find = async (words) => (await articles.find(words)).hits.map(({ id }) => id).sort()
      return {
        async write() {
          await articles.set('a1', { title: 'Cleaning red wine glasses', more: rich() })
          await articles.set('a2', { title: 'A glass of wine in Łódź' })
          await until(async () => (await find('wine')).length === 2)
        },
        read: async () => ({
          stem: await find('glasses'),
          phrase: await find('"wine glass"'),
          folded: await find('lodz'),
          document: isRich((await articles.find('cleaned')).hits[0].document.more),
        }),
      }
    },
  },
}

export const kinds = { ...messages, ...data }
