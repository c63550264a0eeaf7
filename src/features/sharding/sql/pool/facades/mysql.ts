/**
 * A promise pool of mysql2 around a callback pool of sessions.
 */
import { ClosedError } from '../../../../../core/errors/errors.ts'
import type { MysqlResult } from '../clients.ts'
import { mariadbPool } from './mariadb.ts'
import {
  type Command,
  type Mysql2,
  type MysqlContext,
  Queryable,
  SessionConnection,
} from './mysql-connection.ts'
import {
  type Callback,
  type FacadeContext,
  loadClient,
  type Options,
  pick,
  promiseOrCallback,
} from './shared.ts'

interface Waiter {
  resolve(connection: SessionConnection): void
  reject(error: Error): void
}

const inheritedOptions = [
  'namedPlaceholders',
  'stringifyObjects',
  'timezone',
  'multipleStatements',
  'noBackslashEscapes',
]

const poolClosed = () => new ClosedError('the pool is closed')

/**
 * Lends sessions as mysql2's pool lends connections. `#all` has every open session, and `#idle` those that are not lent.
 * Callers wait only while none is idle and the limit is reached, so each release or end of a session serves the first waiter.
 */
class SessionPool extends Queryable {
  readonly config: { readonly connectionLimit: number; readonly connectionConfig: Options }
  readonly #options: Options
  readonly #all = new Set<SessionConnection>()
  #idle: SessionConnection[] = []
  readonly #waiting: Waiter[] = []
  #isClosed = false

  constructor(context: MysqlContext, options: Options, max: number) {
    super(context, options)
    this.#options = options
    const connectionLimit = Number(options.connectionLimit) || max
    this.config = { connectionLimit, connectionConfig: this.settings }
  }

  async acquire(): Promise<SessionConnection> {
    if (this.#isClosed) throw poolClosed()
    if (this.#idle.length > 0 || this.#all.size < this.config.connectionLimit) return this.#lend()
    this.emit('enqueue')
    return new Promise((resolve, reject) => this.#waiting.push({ resolve, reject }))
  }

  #lend(): SessionConnection {
    const connection = this.#idle.pop() ?? this.#connect()
    this.emit('acquire', connection)
    return connection
  }

  #connect(): SessionConnection {
    const connection = new SessionConnection(this.context, this.#options)
    let isReleasing = false
    // Deferred, so that a second release cannot take the connection from its next user.
    connection.release = () => {
      if (isReleasing) return
      isReleasing = true
      queueMicrotask(() => {
        isReleasing = false
        if (!this.#all.has(connection) || this.#idle.includes(connection)) return
        this.#idle.push(connection)
        this.#waiting.shift()?.resolve(this.#lend())
        this.emit('release', connection)
      })
    }
    connection.once('end', () => {
      this.#all.delete(connection)
      this.#idle = this.#idle.filter((other) => other !== connection)
      this.#waiting.shift()?.resolve(this.#lend())
    })
    this.#all.add(connection)
    this.emit('connection', connection)
    return connection
  }

  async run(command: Command): Promise<MysqlResult> {
    const connection = await this.acquire()
    try {
      return await connection.run(command)
    } finally {
      connection.release()
    }
  }

  getConnection(callback: Callback): void {
    promiseOrCallback(this.acquire(), callback)
  }

  releaseConnection(connection: SessionConnection): void {
    connection.release()
  }

  end(callback?: Callback): void {
    this.#isClosed = true
    for (const waiter of this.#waiting.splice(0)) waiter.reject(poolClosed())
    const ends = [...this.#all].map((connection) => new Promise((done) => connection.end(done)))
    promiseOrCallback(Promise.all(ends), callback)
  }

  promise(): object {
    return new this.context.mysql2.PromisePool(this)
  }
}

export function createMysqlPool({ client, max, open }: FacadeContext): object {
  const mysql2 = loadClient<Mysql2>('mysql2/promise')
  const inherited = {}
  const inherit = (real: unknown) =>
    Object.assign(
      inherited,
      pick(Object(real).pool?.config?.connectionConfig ?? {}, inheritedOptions),
    )
  inherit(client)
  let loaded: Promise<unknown> | undefined
  // The pool of a URL is created at its first use.
  const ready = () => (loaded ??= Promise.resolve(Object(client).unwrap?.()).then(inherit))
  const context: MysqlContext = { mysql2, inherited, ready, open }
  const driver = {
    createPool: (options: Options = {}) => new SessionPool(context, options, max),
    createConnection(options: Options = {}) {
      const connection = new SessionConnection(context, options)
      connection.connect((error) => connection.emit(error ? 'error' : 'connect', error))
      return connection
    },
  }
  const pool = driver.createPool()
  return Object.assign(pool.promise(), { driver, mariadb: mariadbPool(pool) })
}
