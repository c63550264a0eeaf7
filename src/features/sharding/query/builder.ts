/**
 * The query builder: a Kysely without a connection. Kysely is the user's own package, and is loaded with the first query.
 */
import type * as K from 'kysely'
import { ConfigurationError, InvalidArgumentError } from '../../../core/errors/errors.ts'
import { shownValue } from '../../../core/options/arguments.ts'
import type { SqlDialect } from '../../../core/ports/transaction.ts'
import type { Row, Statement } from '../database/dialects.ts'

export interface Builder {
  /** Builds the user's query, executes it, and passes the rows through the query's plugins. */
  run(
    build: (tables: never) => unknown,
    execute: (tree: K.OperationNode) => Promise<readonly Row[]>,
  ): Promise<readonly Row[]>
  compile(query: K.SelectQueryNode): Statement
}

type Select = K.Compilable & { execute(): Promise<Row[]> }

const isSelect = (built: object): built is Select => 'isSelectQueryBuilder' in built

let loading: Promise<typeof K> | undefined

/** The import is inside `try`, so that bundlers treat the package as optional. */
async function loadKysely(): Promise<typeof K> {
  try {
    return await import('kysely')
  } catch (cause) {
    throw new ConfigurationError('query() of shards needs Kysely: npm install kysely', { cause })
  }
}

export async function loadBuilder(dialect: SqlDialect): Promise<Builder> {
  loading ??= loadKysely()
  const kysely = await loading
  const family = ({ postgres: 'Postgres', mysql: 'Mysql', sqlite: 'Sqlite' } as const)[dialect]
  const compiler = new kysely[`${family}QueryCompiler`]()
  const buildError = (what: string): Error =>
    new InvalidArgumentError(
      `build ${what}; expected it to return a query of Kysely, without execute()`,
    )
  /** Set while a query is compiled only for its tree, or for these rows to go through its plugins. */
  let injected: { readonly rows: readonly Row[] } | undefined
  const injectedFor = new WeakMap<object, typeof injected>()
  const compileQuery: K.QueryCompiler['compileQuery'] = (query, queryId) => {
    if (injected === undefined) return compiler.compileQuery(query, queryId)
    const compiled = { query, queryId, sql: '', parameters: [] }
    injectedFor.set(compiled, injected)
    return compiled
  }
  const connection = {
    executeQuery: async (compiled: object) =>
      injectedFor.get(compiled) ?? Promise.reject(buildError('ran its query')),
    streamQuery() {
      throw buildError('ran its query')
    },
  }
  const acquireConnection = async () => connection
  const tables = new kysely.Kysely({
    dialect: {
      createAdapter: () => new kysely[`${family}Adapter`](),
      createDriver: () => Object.assign(new kysely.DummyDriver(), { acquireConnection }),
      createIntrospector: (db) => new kysely[`${family}Introspector`](db),
      createQueryCompiler: () => ({ compileQuery }),
    },
  })

  /** Kysely compiles before its first `await`. */
  function withInjectedRows<Result>(rows: readonly Row[], call: () => Result): Result {
    injected = { rows }
    try {
      return call()
    } finally {
      injected = undefined
    }
  }

  return {
    async run(build, execute) {
      const built = build(tables as never)
      if (!kysely.isOperationNodeSource(built)) {
        // It is refused below, whatever becomes of it.
        if (built instanceof Promise) built.catch(() => {})
        throw buildError(`returned ${shownValue(built)}`)
      }
      if (!isSelect(built)) return execute(built.toOperationNode())
      const compiled = withInjectedRows([], () => built.compile())
      const rows = await execute(compiled.query)
      // A query of another Kysely would run on that one's connection.
      return injectedFor.has(compiled) ? withInjectedRows(rows, () => built.execute()) : rows
    },
    compile(query) {
      const { sql, parameters } = compiler.compileQuery(query, { queryId: '' })
      return { text: sql, values: parameters }
    },
  }
}
