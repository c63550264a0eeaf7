/**
 * The SQL engine on Spark, over Spark Connect. It holds no connection between statements, so there is nothing to close.
 */
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import {
  requireInteger,
  requireOptions,
  requireText,
  shownValue,
} from '../../../core/options/arguments.ts'
import { optionNames, requireKnownOptions } from '../../../core/options/option-names.ts'
import {
  type ClientTls,
  type Reloadable,
  requireTls,
} from '../../../core/runtime/tls/credentials.ts'
import type { SqlEngine } from '../sql/sql-engine.ts'
import { requireStatement } from '../sql/statement.ts'
import type { SparkClient } from './spark-execution.ts'
import { expectedToken, isToken, needsTls, parseSparkUrl } from './spark-url.ts'

/** The options of `spark`. */
export interface SparkOptions {
  /**
   * A bearer token, in place of the one in the URL. A function is called for each request, so it can renew the token. A token
   * turns TLS on, except on a loopback address.
   * @defaultValue none
   */
  readonly token?: Reloadable<string>
  /**
   * Turns TLS on: `true`, or a private certificate authority, a client certificate, or both.
   * @defaultValue Node's authorities, if the URL has `use_ssl=true` or there is a token
   */
  readonly tls?: ClientTls
  /**
   * The time zone of statements, as an IANA name.
   * @defaultValue `'UTC'`
   */
  readonly timeZone?: string
  /**
   * Spark's runtime settings for the session, such as `spark.sql.shuffle.partitions`.
   * @defaultValue those of the server
   */
  readonly settings?: Readonly<Record<string, string | number | boolean>>
  /**
   * How long the driver tries to reattach to a running statement after it lost the connection. By default Spark drops a
   * statement five minutes after its client has left. Range: 1_000 to 3_600_000.
   * @defaultValue 60_000
   */
  readonly reconnectMs?: number
  /**
   * The Node.js program on the executors, for `mapReduce`: a name on their `PATH`, or a path.
   * @defaultValue `'node'`
   */
  readonly executorNode?: string
}

/** What `spark()` returns: a SQL engine that can also run `mapReduce`. */
export interface SparkEngine extends SqlEngine {
  /** The Node.js program on the executors. */
  readonly executorNode: string
}

const sparkNames = optionNames<SparkOptions>(
  { token: true, tls: true, timeZone: true, settings: true, reconnectMs: true, executorNode: true },
  { conf: 'settings', config: 'settings', ssl: 'tls' },
)

/**
 * A SQL engine that runs statements on a Spark cluster, over Spark Connect. Needs the package `apache-arrow`.
 * @param url a connection string of Spark: `sc://host:15002/;use_ssl=true;token=…`.
 *
 * @example
 * const engine = spark('sc://spark.internal:443/;use_ssl=true', { settings: { 'spark.sql.shuffle.partitions': 64 } })
 * const reports = sqlJob(node, 'reports', { engine })
 */
export function spark(url: string, options: SparkOptions = {}): SparkEngine {
  const parsed = parseSparkUrl(url)
  requireOptions('options of spark()', options)
  const { token = parsed.token, tls, reconnectMs = 60_000, executorNode = 'node' } = options
  if (token !== undefined && typeof token !== 'function' && !isToken(token))
    throw new InvalidArgumentError(`token of spark() is no token; ${expectedToken}`)
  if (tls !== undefined) requireTls('tls of spark()', tls, 'server')
  requireInteger('reconnectMs of spark()', reconnectMs, 1_000, 3_600_000)
  // It becomes part of a shell command inside a SQL string.
  if (typeof executorNode !== 'string' || !/^[\w./][\w./@+ -]*$/.test(executorNode)) {
    throw new InvalidArgumentError(
      `executorNode of spark() is ${shownValue(executorNode)}; expected a path of letters, digits, spaces and . / @ + - _`,
    )
  }
  const client: SparkClient = {
    ...parsed,
    token,
    tls,
    reconnectMs,
    settings: resolveSettings(options),
    isSecure: tls !== undefined || needsTls(parsed, token !== undefined),
    silenceMs: Math.min(30_000, Math.max(5_000, reconnectMs / 2)),
    userId: parsed.userId ?? 'holdfast',
    clientType: parsed.userAgent ?? 'holdfast',
    isSessionGiven: parsed.sessionId !== undefined,
  }
  requireKnownOptions('spark()', options, sparkNames)
  return {
    executorNode,
    async *query(statement, queryOptions = {}) {
      requireStatement(statement)
      const { execute } = await import('./spark-execution.ts')
      yield* execute(client, statement, queryOptions)
    },
  }
}

function resolveSettings({
  timeZone = 'UTC',
  settings = {},
}: SparkOptions): Record<string, string> {
  requireText('timeZone of spark()', timeZone, 100)
  requireOptions('settings of spark()', settings)
  const all: Record<string, string> = { 'spark.sql.session.timeZone': timeZone }
  for (const [name, value] of Object.entries(settings)) {
    if (!['string', 'number', 'boolean'].includes(typeof value)) {
      throw new InvalidArgumentError(
        `the setting ${shownValue(name)} of spark() is of the type ${typeof value}; expected a string, number or boolean`,
      )
    }
    all[name] = `${value}`
  }
  return all
}
