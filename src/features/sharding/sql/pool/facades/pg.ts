/**
 * A real `pg.Pool` whose clients are sessions. pg itself does the pooling, through its option `Client`.
 */

import { EventEmitter } from 'node:events'
import { Readable } from 'node:stream'
import type * as Pg from 'pg'
import { InvalidArgumentError } from '../../../../../core/errors/errors.ts'
import { shownValue } from '../../../../../core/options/arguments.ts'
import { captureContinuation } from '../../../../../core/runtime/lifecycle/continuation.ts'
import { unsupportedSql } from '../../refusal.ts'
import { executeWithParsers, type TypeParsers } from '../custom-types.ts'
import type { SessionQueue } from '../sessions.ts'
import {
  type Callback,
  type FacadeContext,
  loadClient,
  type Options,
  pick,
  promiseOrCallback,
  streamRefusal,
} from './shared.ts'

type PoolClass = new (options: object) => { connect(callback?: Callback): unknown }
type Parser = (value: never) => unknown

const loadPg = () => loadClient<typeof Pg>('pg')
const connectionOptions = ['types', 'binary', 'query_timeout']
const queryOptions = [...connectionOptions, 'name', 'rowMode', 'queryMode']
const serverSettings = ['statement_timeout', 'lock_timeout', 'idle_in_transaction_session_timeout']
const statusLetters = { idle: 'I', transaction: 'T', failed: 'E' }

/** A stream fails with the refusal, because Knex would leave its reader waiting after an exception. */
function refuseSubmittable(query: unknown, callback: unknown): Readable {
  if (callback || !(query instanceof Readable)) throw streamRefusal()
  return query.destroy(streamRefusal())
}

class SessionClient extends EventEmitter {
  /** pg's pool reads these two. */
  readonly _queryable = true
  _ending = false
  /** The unanswered queries. A feature that joins a transaction looks here for its end. */
  readonly _queryQueue: Options[] = []
  /** Sequelize listens to it. */
  readonly connection = new EventEmitter()
  readonly #queue: SessionQueue
  readonly #config: Options
  readonly #defaults: Record<string, unknown>
  readonly #realTypes: unknown
  readonly #oids = new Map<string, number>()

  constructor(context: FacadeContext, config: Options) {
    super()
    this.#queue = context.open()
    this.#config = config
    this.#defaults = pick(config, connectionOptions)
    this.#realTypes = Object(context.client).options?.types
  }

  connect(callback?: Callback): unknown {
    return promiseOrCallback(this.#applySettings(), callback)
  }

  async #applySettings(): Promise<this> {
    try {
      if (typeof this.#config.options === 'string') {
        throw unsupportedSql(
          'The connection option "options" cannot be applied to connections that are already open',
          'Set it on the pool or URL of each database',
        )
      }
      for (const name of serverSettings)
        if (this.#config[name]) await this.query(`SET ${name} = ${Number(this.#config[name])}`)
      return this
    } catch (error) {
      await this.#queue.close()
      throw error
    }
  }

  query(statement: string | Options, second?: unknown, third?: Callback): unknown {
    const config: Options = typeof statement === 'string' ? { text: statement } : Object(statement)
    if (typeof config.submit === 'function') return refuseSubmittable(config, third)
    const isCallback = typeof second === 'function'
    const callback = third ?? ((isCallback ? second : config.callback) as Callback | undefined)
    const values = (isCallback ? undefined : second) ?? config.values ?? []
    const { text } = config
    const options = { ...this.#defaults, ...pick(config, queryOptions) }
    this._queryQueue.push(config)
    const result = this.#queue.run((session) => {
      if (typeof text !== 'string')
        throw new InvalidArgumentError(`text of the query is ${shownValue(text)}; expected SQL`)
      if (!Array.isArray(values))
        throw new InvalidArgumentError(
          `values of the query are a ${typeof values}; expected an array`,
        )
      const request = { text, values, options }
      if (config.types || !options.types) return session.execute(request)
      return executeWithParsers(session, request, options.types as TypeParsers, this.#oids)
    })
    return promiseOrCallback(
      result.finally(() => this._queryQueue.shift()),
      callback,
    )
  }

  end(callback?: Callback): unknown {
    this._ending = true
    return promiseOrCallback(
      this.#queue.close().then(() => void this.emit('end')),
      callback,
    )
  }

  getTransactionStatus(): string {
    return statusLetters[this.#queue.status()]
  }

  #types(): TypeParsers {
    return (this.#defaults.types ?? this.#realTypes ?? loadPg().types) as TypeParsers
  }

  getTypeParser(oid: number, format = 'text'): Parser {
    return this.#types().getTypeParser(oid, format)
  }

  setTypeParser(...values: [oid: number, parse: Parser]): void {
    const { TypeOverrides } = loadPg()
    const types = this.#types()
    // As in pg, a parser applies to one client, so the overrides that clients share are wrapped and not changed.
    const isShared = types === this.#realTypes || types === this.#config.types
    const overrides =
      types instanceof TypeOverrides && !isShared ? types : new TypeOverrides(types as never)
    Reflect.apply(overrides.setTypeParser, overrides, values)
    this.#defaults.types = overrides
  }

  escapeIdentifier(name: string): string {
    return loadPg().Client.prototype.escapeIdentifier(name)
  }

  escapeLiteral(text: string): string {
    return loadPg().Client.prototype.escapeLiteral(text)
  }

  ref(): void {}
  unref(): void {}
}

/** Prefers the user's copy of pg, which is the one that the ORM knows. `pg.Pool` extends pg-pool, which extends EventEmitter. */
function poolClassOf(client: unknown): PoolClass {
  const classes: PoolClass[] = []
  for (
    let at = Object(client).constructor;
    at?.prototype instanceof EventEmitter;
    at = Object.getPrototypeOf(at)
  )
    classes.unshift(at)
  return (typeof Object(client).Client === 'function' && classes[1]) || loadPg().Pool
}

export function createPgPool(context: FacadeContext): object {
  class Client extends SessionClient {
    constructor(config?: unknown) {
      super(context, Object(config))
    }
  }
  class Pool extends poolClassOf(context.client) {
    constructor(options: Options = {}) {
      // An idle session holds no connection, so it needs no timer.
      super({ ...options, max: options.max ?? context.max, idleTimeoutMillis: 0, Client })
    }

    /** pg would resume a queued `query` in the async context of the request that freed the connection. */
    override connect(callback?: Callback): unknown {
      if (!callback) return super.connect()
      const resume = captureContinuation()
      return super.connect((...results) => resume(() => callback(...results)))
    }

    get driver(): object {
      return { ...loadPg(), Pool, Client }
    }
  }
  return new Pool()
}
