/**
 * The query builder: a Kysely without a connection. Kysely is the user's own package, and is loaded with the first query.
 */
import type * as K from 'kysely'
import { ConfigurationError, InvalidArgumentError } from '../../../errors.ts'
import { shownValue } from '../../../ports/arguments.ts'
import type { SqlDialect } from '../../../ports/transaction.ts'
import type { Statement } from '../dialects.ts'

export interface Builder {
  treeOf(build: (tables: never) => unknown): K.OperationNode
  compile(query: K.SelectQueryNode): Statement
}

let loading: Promise<typeof K> | undefined

/** Inside `try`, so that bundlers treat the package as optional. */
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
  const refused = (what: string): Error =>
    new InvalidArgumentError(
      `build ${what}; expected it to return a query of Kysely, without execute()`,
    )
  const init = (): Promise<void> => Promise.reject(refused('ran its query'))
  const tables = new kysely.Kysely({
    dialect: {
      createAdapter: () => new kysely[`${family}Adapter`](),
      createDriver: () => Object.assign(new kysely.DummyDriver(), { init }),
      createIntrospector: (db) => new kysely[`${family}Introspector`](db),
      createQueryCompiler: () => compiler,
    },
  })
  return {
    treeOf(build) {
      const built = build(tables as never)
      if (kysely.isOperationNodeSource(built)) return built.toOperationNode()
      if (built instanceof Promise) built.catch(() => {})
      throw refused(`returned ${shownValue(built)}`)
    },
    compile(query) {
      const { sql, parameters } = compiler.compileQuery(query, { queryId: '' })
      return { text: sql, values: parameters }
    },
  }
}
