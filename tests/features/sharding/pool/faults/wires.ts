/** The real pools of one process. A test sees each statement that they send, and can delay it, fail it or cut its connection. */
import { EventEmitter, once } from 'node:events'
import { setImmediate } from 'node:timers/promises'
import { createPool } from 'mysql2/promise'
import pg from 'pg'
import { type Engine, rowsOf } from '../shop.ts'

export interface Statement {
  readonly database: string
  readonly text: string
  send(): Promise<unknown>
  sendInstead(text: string): Promise<unknown>
  /** Has the server answer with an error, on a connection that stays open. */
  refuse(): Promise<unknown>
  /** Closes the connection, and rejects as its client would. */
  cut(): Promise<never>
  /** Waits until the process can do nothing more without this statement, and then for the work. */
  hold(work: () => Promise<unknown>): Promise<void>
}

interface Wire {
  readonly database: string
  /** Bypasses the hook. */
  query(text: string): Promise<unknown>
  close(): Promise<void>
  isBorrowed: boolean
}

/** Each column is true on a connection that is fit for the next caller. */
const cleanliness = {
  postgres: `SELECT now() = statement_timestamp() AS no_transaction, current_setting('lock_timeout') = '0' AS lock_timeout,
    current_setting('role') = 'none' AS role, coalesce(current_setting('holdfast.guard_keys', true), '') = '' AS guard,
    coalesce(current_setting('app.x', true), '') = '' AS setting,
    NOT EXISTS (SELECT FROM pg_locks WHERE locktype = 'advisory' AND pid = pg_backend_pid()) AS no_locks`,
  mysql: `SELECT @@innodb_lock_wait_timeout = @@global.innodb_lock_wait_timeout AS lock_timeout, @holdfast_guard_keys IS NULL AS guard,
    @x IS NULL AS setting, RELEASE_ALL_LOCKS() = 0 AS no_locks`,
}
/** SERVER_STATUS_IN_TRANS of the protocol. */
const inTransaction = 1

export const plainPool = (engine: Engine, url: string, max = 6) =>
  engine === 'postgres'
    ? new pg.Pool({ connectionString: url, max, idleTimeoutMillis: 0 }).on('error', () => {})
    : createPool({ uri: url, connectionLimit: max })

const networkError = (code: string) => Object.assign(new Error(code), { code, fatal: true })

/** @param admin a connection to the same server, on which no fault is injected. */
export function createWires(engine: Engine, urls: Record<string, string>, admin) {
  const isPostgres = engine === 'postgres'
  const open = new Map<object, Wire>()
  const used = new Set<Wire>()
  const changes = new EventEmitter()
  let running = 0

  async function counted<Result>(work: () => Promise<Result>): Promise<Result> {
    running += 1
    try {
      return await work()
    } finally {
      running -= 1
      changes.emit('ended')
    }
  }

  /** Waits until no statement is under way, except those that are held. */
  async function settle(): Promise<void> {
    for (let calm = 0; calm < 3; calm = running > 0 ? 0 : calm + 1)
      await (running > 0 ? once(changes, 'ended') : setImmediate())
  }

  async function hold(work: () => Promise<unknown>): Promise<void> {
    running -= 1
    changes.emit('ended')
    try {
      await settle()
      await work()
    } finally {
      running += 1
    }
  }

  /** Waits for the server to notice, because what happens to a prepared branch of MySQL depends on that. */
  async function disconnect(client): Promise<void> {
    open.delete(client)
    const socket = client.connection?.stream ?? client.stream
    socket.destroy()
    const session = isPostgres
      ? `SELECT 1 FROM pg_stat_activity WHERE pid = ${client.processID}`
      : `SELECT 1 FROM information_schema.processlist WHERE id = ${client.threadId}`
    while ((await rowsOf(admin, session)).length > 0);
  }

  function refusal(text: string): string {
    if (!isPostgres) return "SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = 'refused'"
    // A COMMIT or PREPARE that fails ends its transaction.
    return `${/^COMMIT$|PREPARE TRANSACTION/.test(text) ? 'ROLLBACK; ' : ''}SELECT 1 / 0`
  }

  function transmit(wire: Wire, text: string, send: () => Promise<unknown>): Promise<unknown> {
    used.add(wire)
    const statement: Statement = {
      database: wire.database,
      text,
      send,
      sendInstead: wire.query,
      refuse: () => wire.query(refusal(text)),
      cut: () => wire.close().then(() => Promise.reject(networkError('ECONNRESET'))),
      hold,
    }
    return counted(() => (wires.down.has(wire.database) ? statement.cut() : wires.hook(statement)))
  }

  function register(database: string, client, query: Wire['query']): Wire {
    const wire = { database, query, close: () => disconnect(client), isBorrowed: false }
    open.set(client, wire)
    return wire
  }

  const whileUp = (database: string, connect: () => Promise<unknown>) =>
    wires.down.has(database) ? Promise.reject(networkError('ECONNREFUSED')) : counted(connect)

  function tapPostgres(database: string, pool): void {
    pool.on('connect', (client) => {
      const query = client.query.bind(client)
      const wire = register(database, client, query)
      client.query = (statement, values) => {
        const text = statement.text ?? statement
        if (!statement.submit) return transmit(wire, text, () => query(statement, values))
        const { callback } = statement
        const submit = () =>
          new Promise((resolve, reject) => {
            statement.callback = (error, result) => (error ? reject(error) : resolve(result))
            query(statement)
          })
        transmit(wire, text, submit).then((result) => callback(null, result), callback)
        return statement
      }
    })
    pool.on('acquire', (client) => Object.assign(open.get(client) ?? {}, { isBorrowed: true }))
    pool.on('release', (isBroken, client) => {
      Object.assign(open.get(client) ?? {}, { isBorrowed: false })
      if (isBroken) open.delete(client)
    })
    const connect = pool.connect.bind(pool)
    pool.connect = () => whileUp(database, connect)
    pool.query = async (statement, values) => {
      const client = await pool.connect()
      client.on('error', ignore)
      return client.query(statement, values).finally(() => {
        client.off('error', ignore)
        client.release(!open.has(client))
      })
    }
  }

  function tapMysql(database: string, pool): void {
    const connect = pool.getConnection.bind(pool)
    pool.getConnection = async () => {
      const lent = await whileUp(database, connect)
      const client = lent.connection
      const wire = open.get(client) ?? register(database, client, lent.query.bind(lent))
      wire.isBorrowed = true
      for (const method of ['query', 'execute']) {
        const send = lent[method].bind(lent)
        lent[method] = (statement, values) =>
          transmit(wire, statement.sql ?? statement, () => send(statement, values))
      }
      lent.release = () => {
        wire.isBorrowed = false
        return open.has(client) ? client.release() : client.destroy()
      }
      lent.destroy = () => {
        open.delete(client)
        client.destroy()
      }
      return lent
    }
    pool.query = async (statement, values) => {
      const lent = await pool.getConnection()
      return lent.query(statement, values).finally(lent.release)
    }
  }

  async function flawsOf(wire: Wire): Promise<string[]> {
    if (wire.isBorrowed) return ['not returned']
    const [checks] = await rowsOf(wire, cleanliness[isPostgres ? 'postgres' : 'mysql'])
    if (!isPostgres)
      checks.no_transaction = !((await rowsOf(wire, 'DO 0')).serverStatus & inTransaction)
    return Object.keys(checks).filter((name) => !checks[name])
  }

  const pools = Object.fromEntries(
    Object.entries(urls).map(([name, url]) => [name, plainPool(engine, url)]),
  )
  const wires = {
    pools,
    /** Gets every statement, and stands in for its answer. */
    hook: (statement: Statement): Promise<unknown> => statement.send(),
    /** These refuse connections, and cut those that send a statement. */
    down: new Set<string>(),
    settle,
    /** Replaces the next statement of the database that matches. */
    once(database: string, pattern: RegExp, fault: (statement: Statement) => Promise<unknown>) {
      const { hook } = wires
      let isArmed = true
      wires.hook = (statement) => {
        if (!isArmed || statement.database !== database || !pattern.test(statement.text))
          return hook(statement)
        isArmed = false
        return fault(statement)
      }
    },
    /** Ends every open transaction of the process, which reaches no database until `heal()`. */
    async crash(): Promise<void> {
      for (const name of Object.keys(urls)) wires.down.add(name)
      const borrowed = [...open.values()].filter(({ isBorrowed }) => isBorrowed)
      await Promise.all(borrowed.map((wire) => wire.close()))
    },
    heal(): void {
      wires.hook = (statement) => statement.send()
      wires.down.clear()
    },
    /** A test may end just as a recovery kills a connection that has been returned. The next one must not check that. */
    forgetUse: (): void => used.clear(),
    /** What is wrong with the connections that have been used since the last call, and are still open. */
    async flaws(): Promise<string[]> {
      await settle()
      const checked = [...open.values()].filter((wire) => used.has(wire) || wire.isBorrowed)
      used.clear()
      const each = checked.map(async (wire) =>
        (await flawsOf(wire)).map((flaw) => `${wire.database}: ${flaw}`),
      )
      return (await Promise.all(each)).flat()
    },
    async close(): Promise<void> {
      await wires.crash()
      // pg would wait for a connection that has not been returned.
      for (const pool of Object.values(pools)) void pool.end().catch(ignore)
    },
  }
  for (const [name, pool] of Object.entries(pools))
    (isPostgres ? tapPostgres : tapMysql)(name, pool)
  return wires
}

function ignore(): void {}
