/** Transactions between services, and the markers of their branches. See `../store-kinds.mjs` for the form. */
import { createServer } from 'node:http'
import { refuse } from 'holdfast'
import { branch, remoteBranch, saga, tcc, twoPhaseCommit } from 'holdfast/transactions'
import { gate, until } from '../waiting.mjs'
import { leavePrepared, onSqlServer, prepareAgain, recordingBranch, runAlone } from './shared.mjs'

const withoutDue = ['etcd', 'zookeeper']
const forSagas = { needs: ['records'], not: withoutDue }
const forCommits = { needs: ['records'], not: ['redis', ...withoutDue] }
const options = { version: 1, ttlMs: 5_000 }
const isParked = (defined, id) => until(async () => (await defined.find(id))?.status === 'parked')

/** What the reader has sent, and whether it used the keys that the writer did. */
const sent = (requests, { keys }) => ({
  requests: [...new Set(requests.map(({ op, body }) => `${op} ${body.item}`))].sort(),
  areKeysAsBefore: requests.every(({ key, body }) => key === (keys[body.item] ?? key)),
})
const keysOf = (requests) => ({
  keys: Object.fromEntries(requests.map(({ key, body }) => [body.item, key])),
})

export const kinds = {
  // The reader would compute other inputs, so it must use the stored ones.
  'sagas with remote steps and lists': {
    ...forSagas,
    expected: {
      status: 'rolled-back',
      requests: [
        'action pay read',
        'action towel write',
        'compensate coupon write',
        'compensate pay read',
        'compensate soap write',
        'compensate towel write',
      ],
      areKeysAsBefore: true,
    },
    define({ node, mode }, facts) {
      const reserving = gate(mode)
      const { remote, requests } = recordingBranch(async ({ op, body: { item } }) => {
        if (item.startsWith('towel')) await reserving.pass()
        if (op === 'action' && item.startsWith('pay'))
          return new Response('FAILURE', { status: 409 })
      })
      const line = (name) => ({ item: `${name} ${mode}` })
      const place = saga(node, 'remote-saga', options)
        .step('coupon', { remote, input: () => line('coupon') })
        .each('stock', { remote, items: (names) => names.map(line), timeoutMs: 600_000 })
        .step('pay', { remote, input: () => line('pay') })
      return {
        async write() {
          await place.begin(['soap', 'towel'], { id: 'order' })
          await reserving.reached()
          return keysOf(requests)
        },
        read: async () => ({
          status: (await place.wait('order')).status,
          ...sent(requests, facts),
        }),
      }
    },
  },
  'TCC with remote steps, lists and results': {
    ...forCommits,
    expected: {
      statuses: ['committed', 'rolled-back'],
      requests: [
        'cancel undecided 1 write',
        'cancel undecided 2 write',
        'confirm decided 1 write',
        'confirm decided 2 write',
      ],
      areKeysAsBefore: true,
      results: { decided: 'write', undecided: 'write' },
    },
    define({ node, mode }, facts) {
      const [trying, confirming, results] = [gate(mode), gate(mode), {}]
      const { remote, requests } = recordingBranch(async ({ op, body: { item } }) => {
        if (op === 'confirm') await confirming.pass()
        if (item.startsWith('undecided 2')) await trying.pass()
      })
      async function end(id, { result }) {
        await gate(mode).pass()
        results[id] = result
      }
      const items = (id) => [1, 2].map((number) => ({ item: `${id} ${number} ${mode}` }))
      const book = tcc(node, 'remote-tcc', { ...options, timeoutMs: 600_000 })
        .step('card', { try: () => mode, confirm: end, cancel: end, timeoutMs: 600_000 })
        .each('seats', { remote, items, timeoutMs: 600_000 })
      const ids = ['decided', 'undecided']
      return {
        async write() {
          await book.run('decided', { id: 'decided', until: 'decided' })
          await book.begin('undecided', { id: 'undecided' })
          await trying.reached()
          return keysOf(requests)
        },
        async read() {
          const statuses = await Promise.all(ids.map(async (id) => (await book.wait(id)).status))
          return { statuses, ...sent(requests, facts), results }
        },
      }
    },
  },
  'parked sagas that try again or wait': {
    ...forSagas,
    expected: { down: 'committed', refused: ['parked', 'committed'] },
    define({ newNode, mode }) {
      const node = newNode({ namespace: 'parking' })
      function run(cause) {
        if (mode === 'read') return mode
        if (cause === 'refused') return refuse('no such address')
        throw new Error('the service is down')
      }
      const ship = saga(node, 'ship', { ...options, parkedRetryMs: 3_000 })
        .step('pay', { run: () => mode, pivot: true })
        .step('mail', { run, retry: { parkAfter: 1 } })
      return {
        async write() {
          for (const id of ['refused', 'down'])
            await ship.begin(id, { id }).then(() => isParked(ship, id))
          await node.stop()
        },
        async read() {
          await until(async () => (await ship.find('down')).status === 'ended')
          const { status } = await ship.find('refused')
          await ship.retryAll()
          await until(async () => (await ship.find('refused')).status === 'ended')
          return {
            down: (await ship.wait('down')).status,
            refused: [status, (await ship.wait('refused')).status],
          }
        },
      }
    },
  },
  'parked TCC that tries again': {
    ...forCommits,
    expected: { status: 'committed', results: { seat: 'write' } },
    define({ newNode, newRuntime, mode }) {
      // No option shortens the 30 backoffs before parking, but a jitter below its range does.
      const real = newRuntime()
      const fraction = (stream) =>
        stream === 'commit-backoff' ? -0.999 : real.random.fraction(stream)
      const runtime = { ...real, random: { ...real.random, fraction } }
      const node = newNode({ namespace: 'parked-tcc', runtime })
      const book = tcc(node, 'book', { ...options, parkedRetryMs: 3_000 }).step('seat', {
        try: () => mode,
        confirm: () => mode === 'write' && Promise.reject(new Error('the service is down')),
        cancel() {},
      })
      return {
        async write() {
          await book.begin(null, { id: 'booking' })
          await isParked(book, 'booking')
          await node.stop()
        },
        async read() {
          await until(async () => (await book.find('booking')).status === 'ended')
          return book.wait('booking')
        },
      }
    },
  },
  'barriers of branches': {
    needs: ['database'],
    expected: {
      responses: { tried: [200, 'write'], confirmed: [200], empty: [409], refused: [409] },
      handled: ['confirm write'],
    },
    define({ node, own, mode }) {
      const handled = []
      const reserve = branch(node, 'reserve', {
        database: own.database,
        try({ isRefused }) {
          handled.push('try')
          if (isRefused) throw refuse('sold out')
          return { by: mode }
        },
        confirm: (_, { result }) => void handled.push(`confirm ${result.by}`),
        cancel: () => void handled.push('cancel'),
      })
      async function call(op, number, input = {}) {
        const query = new URLSearchParams({
          gid: 'a'.repeat(32),
          branch_id: `0${number}`,
          op,
          trans_type: 'tcc',
        })
        const init = {
          method: 'POST',
          headers: { 'content-type': 'application/json' },
          body: JSON.stringify(input),
        }
        const response = await reserve.fetch(new Request(`http://127.0.0.1/reserve?${query}`, init))
        return [response.status, (await response.json())?.by].filter(Boolean)
      }
      return {
        async write() {
          await call('try', 1)
          await call('cancel', 2)
          await call('try', 3, { isRefused: true })
        },
        read: async () => ({
          responses: {
            tried: await call('try', 1),
            confirmed: await call('confirm', 1),
            empty: await call('try', 2),
            refused: await call('try', 3),
          },
          handled,
        }),
      }
    },
  },
  'joined branches': {
    needs: ['records', 'database'],
    expected: { status: 'committed', confirmed: [{ by: 'write' }] },
    async define({ node, own, mode, engine, webhookPort }, facts) {
      // The URLs are stored, so the reader listens where the writer did.
      const port = facts?.port ?? webhookPort + 100
      const origin = `http://127.0.0.1:${port}`
      const [confirming, confirmed] = [gate(mode), []]
      const ends = { database: own.database, confirm() {}, cancel() {} }
      const routes = {
        joins: tcc(node, 'joining', {
          ...options,
          joins: { url: `${origin}/joins`, allow: [`${origin}/gift`] },
        }).step('stock', { remote: remoteBranch(`${origin}/stock`) }),
        stock: branch(node, 'stock-with-gift', {
          ...ends,
          try(_, { join }) {
            const joined = join(remoteBranch(`${origin}/gift`), { by: mode })
            return engine === 'sqlite' ? undefined : joined
          },
        }),
        gift: branch(node, 'gift', {
          ...ends,
          try() {},
          confirm: (input) => void confirmed.push(input),
        }),
      }
      const server = createServer(async (request, response) => {
        if (request.url.includes('op=confirm')) await confirming.pass()
        routes[request.url.split(/[/?]/)[1]].handle(request, response)
      })
      await new Promise((resolve) => server.listen(port, '127.0.0.1', resolve))
      return {
        async write() {
          await routes.joins.begin({}, { id: 'order' })
          await confirming.reached()
          return { port }
        },
        read: async () => ({ status: (await routes.joins.wait('order')).status, confirmed }),
      }
    },
  },
  'remote XA branches in doubt': {
    ...onSqlServer,
    expected: { status: 'committed', payments: ['write'] },
    async define(context, facts) {
      const { node, own, mode } = context
      const insert = (id) => `INSERT INTO app_payment VALUES ('${id}')`
      if (facts) await prepareAgain(context, facts, insert('write'))
      else await runAlone(context, 'CREATE TABLE app_payment (id VARCHAR(20) PRIMARY KEY)')
      const account = branch(node, 'account', {
        database: own.database,
        prepare: async (_, { tx }) => void (await own.run(tx, insert(mode))),
      })
      const fetch = (url, init) => account.fetch(new Request(url, init))
      const pay = twoPhaseCommit(node, 'remote-xa', options).step('account', {
        remote: remoteBranch('http://127.0.0.1/account?region=eu', { fetch }),
      })
      return {
        write: () => leavePrepared(context, () => pay.run({}, { id: 'order' })),
        read: async () => ({
          status: (await pay.wait('order')).status,
          payments: (await own.query('SELECT id FROM app_payment')).map(({ id }) => id),
        }),
      }
    },
  },
}
