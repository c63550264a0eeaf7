/**
 * A session with the interface of a callback connection of mysql2.
 */
import { EventEmitter } from 'node:events'
import { Readable } from 'node:stream'
import { unsupportedSql } from '../../refusal.ts'
import type { MysqlHeader, MysqlResult } from '../clients.ts'
import type { SessionQueue } from '../sessions.ts'
import type { PoolSession } from '../types.ts'
import { type Formatter, rowOptions, toRequest } from './mysql-request.ts'
import { type Callback, type Options, pick, promiseOrCallback, streamRefusal } from './shared.ts'

export interface Mysql2 extends Formatter {
  readonly PromisePool: new (pool: object) => object
  readonly PromisePoolConnection: new (connection: object) => object
}

export interface MysqlContext {
  readonly mysql2: Mysql2
  /** The settings of the real pools. Complete when `ready` has resolved. */
  readonly inherited: Options
  ready(): Promise<unknown>
  open(): SessionQueue
}

export type Call = [statement: string | Options, values?: unknown, callback?: Callback | undefined]

/** SERVER_STATUS_IN_TRANS of the MySQL protocol. */
const inTransaction = 1

/** One call. Without a callback, it emits its result. */
export class Command extends EventEmitter {
  /** As in mysql2, it can be replaced until the statement starts. */
  sql: unknown
  isRefused = false
  readonly statement: Options
  readonly isPrepared: boolean
  readonly #callback: Callback | undefined

  constructor([statement, values, callback]: Call, isPrepared: boolean) {
    super()
    const options = typeof statement === 'string' ? { sql: statement } : Object(statement)
    const isCallback = typeof values === 'function'
    this.sql = options.sql
    this.statement = Object.assign({}, options, {
      values: (isCallback ? undefined : values) ?? options.values,
    })
    this.isPrepared = isPrepared
    this.#callback = isCallback ? (values as Callback) : callback
  }

  stream(): Readable {
    this.isRefused = true
    return new Readable({
      read() {
        this.destroy(streamRefusal())
      },
    })
  }

  /** Called before the next statement of the connection starts. */
  emitRows([rows, fields]: MysqlResult): void {
    if (this.#callback) return
    this.emit('fields', fields)
    for (const row of Array.isArray(rows) ? rows : [rows]) this.emit('result', row)
  }

  settle(result: Promise<MysqlResult>): this {
    const end = (error: unknown, ...results: unknown[]): void => {
      if (this.#callback) this.#callback(error, ...results)
      else if (error && !this.isRefused) this.emit('error', error)
      this.emit('end')
    }
    result.then((reply) => end(null, ...reply), end)
    return this
  }
}

/** What pools and connections both offer. */
export abstract class Queryable extends EventEmitter {
  protected readonly context: MysqlContext
  protected readonly settings: Options

  constructor(context: MysqlContext, options: Options) {
    super()
    this.context = context
    const own = pick(options, Object.keys(options))
    this.settings = Object.assign(Object.create(context.inherited), own)
  }

  abstract run(command: Command): Promise<MysqlResult>

  query(...call: Call): Command {
    const command = new Command(call, false)
    return command.settle(this.run(command))
  }

  execute(...call: Call): Command {
    const command = new Command(call, true)
    return command.settle(this.run(command))
  }

  format(text: string, values?: unknown): string {
    const { stringifyObjects, timezone } = this.settings
    return this.context.mysql2.format(text, values, stringifyObjects, timezone)
  }

  escape(value: unknown): string {
    return this.context.mysql2.escape(value, false, this.settings.timezone)
  }

  escapeId(name: unknown): string {
    return this.context.mysql2.escapeId(name)
  }
}

export class SessionConnection extends Queryable {
  readonly config: Options = this.settings
  /** ORMs read it to validate a connection. */
  readonly stream = { destroyed: false }
  /** Set by the pool. */
  release: () => void = () => {}
  #queue: SessionQueue
  readonly #defaults: Record<string, unknown>

  constructor(context: MysqlContext, options: Options) {
    super(context, options)
    this.#queue = context.open()
    this.#defaults = pick(options, rowOptions)
    if (/-FOUND_ROWS/i.test(String(options.flags))) this.#defaults.foundRows = false
  }

  run(command: Command): Promise<MysqlResult> {
    return this.#queue.run(async (session) => {
      await this.context.ready()
      if (command.isRefused) throw streamRefusal()
      const statement = { ...command.statement, sql: command.sql }
      const request = toRequest(
        this.context.mysql2,
        this.config,
        this.#defaults,
        statement,
        command.isPrepared,
      )
      const result = (await session.execute(request)) as MysqlResult
      if (!Array.isArray(result[0])) this.#correctHeader(result[0], session)
      command.emitRows(result)
      return result
    })
  }

  /** The header describes the real connection, whose transaction and flags can differ from those of the session. */
  #correctHeader(header: MysqlHeader, { status }: PoolSession): void {
    header.serverStatus =
      (header.serverStatus & ~inTransaction) | (status === 'idle' ? 0 : inTransaction)
    if (this.#defaults.foundRows === false && header.info.startsWith('Rows matched'))
      header.affectedRows = header.changedRows
  }

  beginTransaction(callback?: Callback): Command {
    return this.query('START TRANSACTION', callback)
  }

  commit(callback?: Callback): Command {
    return this.query('COMMIT', callback)
  }

  rollback(callback?: Callback): Command {
    return this.query('ROLLBACK', callback)
  }

  ping(callback?: Callback): Command {
    return this.query('SELECT 1', callback)
  }

  connect(callback?: Callback): void {
    promiseOrCallback(this.context.ready(), callback)
  }

  /** The real connections prepare and cache a statement when it first runs. */
  prepare(statement: string | Options, callback: Callback): void {
    const execute = (values: unknown, done?: Callback) => this.execute(statement, values, done)
    promiseOrCallback(Promise.resolve({ execute, close() {}, _connection: this }), callback)
  }

  unprepare(): void {}

  changeUser(_: unknown, callback: Callback): void {
    callback(
      unsupportedSql(
        'The connections of this pool cannot change their user',
        'Set the user on the pool or URL of each database',
      ),
    )
  }

  reset(callback?: Callback): void {
    const closed = this.#closeWhenIdle()
    this.#queue = this.context.open()
    promiseOrCallback(closed, callback)
  }

  #closeWhenIdle(): Promise<void> {
    const { run, close } = this.#queue
    return run(async () => {}).then(close, close)
  }

  end(callback?: Callback): void {
    promiseOrCallback(
      this.#closeWhenIdle().then(() => this.destroy()),
      callback,
    )
  }

  destroy(): void {
    if (this.stream.destroyed) return
    this.stream.destroyed = true
    void this.#queue.close()
    this.emit('end')
  }

  close(): void {
    this.destroy()
  }

  promise(): object {
    return new this.context.mysql2.PromisePoolConnection(this)
  }

  /** The promise wrapper of mysql2 runs its own `format` and `escape` on this object, and they call these two. */
  _resolveNamedPlaceholders(): void {}
  _sqlMode(): object {
    return { noBackslashEscapes: this.config.noBackslashEscapes === true }
  }
}
