/**
 * The workloads of `run.mjs`. `ours` gets a node, the loader of its build, a payload and a pool, and returns one operation. `plain` is the
 * least SQL on MySQL that could do the job, without the feature's guarantees. `size` is the number of items in an operation.
 */

/** An operation that ends when a handler has called `handled` with its id. */
function untilHandled(send) {
  const waiting = new Map()
  return {
    handled(id) {
      waiting.get(id)?.()
      waiting.delete(id)
    },
    call: (id) => Promise.all([new Promise((resolve) => waiting.set(id, resolve)), send(id)]),
  }
}

async function inTransaction(pool, work) {
  const connection = await (pool.getConnection?.() ?? pool.connect())
  await connection.query('BEGIN')
  await work(connection)
  await connection.query('COMMIT')
  connection.release()
}

export const plainTables = [
  'CREATE TABLE plain_lock (name VARCHAR(200) PRIMARY KEY, owner BIGINT, ends BIGINT)',
  'CREATE TABLE plain_count (name VARCHAR(200) PRIMARY KEY, total BIGINT)',
  'CREATE TABLE plain_run (id BIGINT PRIMARY KEY, status VARCHAR(20), input LONGTEXT)',
  'CREATE TABLE plain_step (run BIGINT, step INT, result LONGTEXT, PRIMARY KEY (run, step))',
  `CREATE TABLE plain_job (id BIGINT AUTO_INCREMENT PRIMARY KEY, name VARCHAR(200), state VARCHAR(20), input LONGTEXT,
    KEY (name, state, id))`,
  'CREATE TABLE plain_outbox (id BIGINT AUTO_INCREMENT PRIMARY KEY, message LONGTEXT)',
]

const beginAllSize = 500

const rateLimit = (keyOf) => ({
  async ours({ node, load }) {
    const { limiter, tokenBucket } = await load('resilience')
    const rate = tokenBucket({ count: 1_000_000, everyMs: 600_000, burst: 1_000_000 })
    const limit = limiter(node, 'limit', { rate, outage: 'allow' })
    return (id) => limit.take(keyOf(id))
  },
  plain:
    ({ pool }) =>
    (id) =>
      pool.query(
        'INSERT INTO plain_count VALUES (?, 1) ON DUPLICATE KEY UPDATE total = LAST_INSERT_ID(total + 1)',
        [keyOf(id)],
      ),
})

export const workloads = {
  workflow: {
    async ours({ node, load, body }) {
      const orders = (await load('jobs')).workflow(node, 'order', async (_, flow) => {
        for (let step = 0; step < 5; step += 1) await flow.step(`step-${step}`, async () => step)
      })
      return async () => orders.wait((await orders.begin({ body })).id)
    },
    plain:
      ({ pool, body }) =>
      async (id) => {
        await pool.query("INSERT INTO plain_run VALUES (?, 'running', ?)", [id, body])
        for (let step = 0; step < 5; step += 1)
          await pool.query('INSERT INTO plain_step VALUES (?, ?, ?)', [id, step, String(step)])
        await pool.query("UPDATE plain_run SET status = 'completed' WHERE id = ?", [id])
      },
  },
  job: {
    async ours({ node, load, body }) {
      const mail = (await load('jobs')).job(node, 'mail')
      const { call, handled } = untilHandled((id) => mail.begin({ id, body }))
      mail.consume(({ id }) => handled(id), { concurrency: 32 })
      return call
    },
  },
  beginAll: {
    size: beginAllSize,
    async ours({ node, load, body }) {
      const bulk = (await load('jobs')).job(node, 'bulk')
      return () => bulk.beginAll(Array.from({ length: beginAllSize }, () => ({ input: { body } })))
    },
    plain:
      ({ pool, body }) =>
      () =>
        pool.query('INSERT INTO plain_job (name, state, input) VALUES ?', [
          Array.from({ length: beginAllSize }, () => ['bulk', 'waiting', JSON.stringify({ body })]),
        ]),
  },
  lock: {
    async ours({ node, load }) {
      const locks = (await load('coordination')).lock(node, 'locks', { ttlMs: 10_000 })
      return async (id) => (await locks.acquire(`key-${id % 256}`)).release()
    },
    plain:
      ({ pool }) =>
      async (id) => {
        const name = `key-${id % 256}`
        await pool.query('INSERT INTO plain_lock VALUES (?, ?, ?)', [name, id, Date.now() + 10_000])
        await pool.query('DELETE FROM plain_lock WHERE name = ? AND owner = ?', [name, id])
      },
  },
  semaphore: {
    async ours({ node, load }) {
      const permits = (await load('coordination')).semaphore(node, 'permits', { permits: 50 })
      return (id) => permits.run(`key-${id % 4}`, () => {})
    },
  },
  limiter: rateLimit((id) => `key-${id % 256}`),
  'hot-limiter': rateLimit(() => 'hot'),
  queue: {
    async ours({ node, load, body }) {
      const queue = (await load('messaging')).queue(node, 'messages')
      const { call, handled } = untilHandled((id) => queue.send({ id, body }))
      queue.consume(({ id }) => handled(id), { concurrency: 32 })
      return call
    },
  },
  /** The sender does not wait for the consumer, except at the end of a round. */
  outbox: {
    async ours({ node, load, body, pool }) {
      const { outbox, queue } = await load('messaging')
      const orders = queue(node, 'orders')
      const events = outbox(node, 'events')
      const deliveries = []
      const { call, handled } = untilHandled(() => {})
      orders.consume(({ id }) => handled(id), { concurrency: 32 })
      function send(id) {
        deliveries.push(call(id))
        return inTransaction(pool, (tx) => events.send(tx, orders, { id, body }))
      }
      return Object.assign(send, { drain: () => Promise.all(deliveries.splice(0)) })
    },
    plain({ pool, body }) {
      let relaying
      async function relay() {
        for (;;) {
          const [rows] = await pool.query('SELECT * FROM plain_outbox ORDER BY id LIMIT 256')
          if (rows.length === 0) return
          await pool.query('DELETE FROM plain_outbox WHERE id IN (?)', [rows.map(({ id }) => id)])
        }
      }
      async function send(id) {
        const message = JSON.stringify({ id, body })
        await inTransaction(pool, (tx) =>
          tx.query('INSERT INTO plain_outbox (message) VALUES (?)', [message]),
        )
        relaying ??= relay().finally(() => {
          relaying = undefined
        })
      }
      return Object.assign(send, { drain: () => relaying })
    },
  },
}
