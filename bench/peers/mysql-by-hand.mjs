// The baselines of `mysql.mjs`: the statements that a team would write by hand. They commit what the feature commits, but have no
// fencing, no expiry and no recovery, and the counter does not recognise a repeated change.
import { randomUUID } from 'node:crypto'

const tables = [
  'runs (id CHAR(36) PRIMARY KEY, status VARCHAR(20), data TEXT)',
  'steps (run CHAR(36), number INT, result TEXT, PRIMARY KEY (run, number))',
  'locks (name CHAR(36) PRIMARY KEY, owner CHAR(36), until DATETIME(3))',
  'totals (name VARCHAR(40) PRIMARY KEY, total BIGINT)',
  'letters (number BIGINT AUTO_INCREMENT PRIMARY KEY, id CHAR(36), body TEXT)',
]

/** Reads the table of letters whenever a sender has committed, and deletes what it has delivered. */
class Relay {
  #pool
  #awaited = new Map()
  #isRunning = false
  #isDue = false

  constructor(pool) {
    this.#pool = pool
  }

  delivery(id) {
    return new Promise((resolve) => this.#awaited.set(id, resolve))
  }

  async wake() {
    this.#isDue = true
    if (this.#isRunning) return
    this.#isRunning = true
    while (this.#isDue) {
      this.#isDue = false
      await this.#deliver()
    }
    this.#isRunning = false
  }

  async #deliver() {
    const [rows] = await this.#pool.query('SELECT * FROM plain_letters ORDER BY number LIMIT 256')
    if (rows.length === 0) return
    const numbers = rows.map(({ number }) => number)
    await this.#pool.query('DELETE FROM plain_letters WHERE number IN (?)', [numbers])
    for (const { id } of rows) {
      this.#awaited.get(id)()
      this.#awaited.delete(id)
    }
  }
}

export async function plainSql(pool, { order, step, hotKey }) {
  for (const table of tables) await pool.query(`CREATE TABLE plain_${table}`)
  const text = JSON.stringify
  const relay = new Relay(pool)
  const begin = (id) =>
    pool.query(`INSERT INTO plain_runs VALUES (?, 'running', ?)`, [id, text(order)])
  const update = (id, status, data) =>
    pool.query('UPDATE plain_runs SET status = ?, data = ? WHERE id = ?', [status, text(data), id])
  const increment = () =>
    pool.query(
      'INSERT INTO plain_totals VALUES (?, 1) ON DUPLICATE KEY UPDATE total = LAST_INSERT_ID(total + 1)',
      [hotKey()],
    )
  return {
    async workflow() {
      const id = randomUUID()
      await begin(id)
      for (let number = 0; number < 5; number += 1)
        await pool.query('INSERT INTO plain_steps VALUES (?, ?, ?)', [
          id,
          number,
          text(await step()),
        ])
      await update(id, 'completed', order)
    },
    async saga() {
      const id = randomUUID()
      await begin(id)
      for (const status of ['reserved', 'charged', 'completed'])
        await update(id, status, await step())
    },
    async lock() {
      const held = [randomUUID(), randomUUID()]
      await pool.query('INSERT INTO plain_locks VALUES (?, ?, NOW(3) + INTERVAL 30 SECOND)', held)
      await step()
      await pool.query('DELETE FROM plain_locks WHERE name = ? AND owner = ?', held)
    },
    async idempotency() {
      const id = randomUUID()
      await begin(id)
      await update(id, 'completed', await step())
    },
    counter: increment,
    limit: increment,
    async outbox() {
      const id = randomUUID()
      const delivered = relay.delivery(id)
      const connection = await pool.getConnection()
      await connection.query('BEGIN')
      await connection.query('INSERT INTO plain_letters (id, body) VALUES (?, ?)', [
        id,
        text(order),
      ])
      await connection.query('COMMIT')
      connection.release()
      void relay.wake()
      await delivered
    },
    close: () => pool.end(),
  }
}
