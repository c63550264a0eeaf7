/**
 * Sequelize's `findOrCreate` on Postgres wraps its INSERT in a temporary function that catches a unique violation. The pool cannot
 * route a function's body, so it runs the INSERT under a savepoint, which has the same effect.
 */
import { sqlClients } from '../sql/pool/clients.ts'
import type { Send, SqlRequest, SqlResult } from '../sql/pool/types.ts'

const wrapper = new RegExp(
  [
    String.raw`^CREATE OR REPLACE FUNCTION pg_temp\.testfunc\(OUT response [^$]+, OUT sequelize_caught_exception text\)`,
    String.raw`RETURNS RECORD AS (\$func_\w+\$) BEGIN (?<insert>INSERT .*) RETURNING \* INTO response;`,
    'EXCEPTION WHEN unique_violation THEN GET STACKED DIAGNOSTICS sequelize_caught_exception = PG_EXCEPTION_DETAIL;',
    String.raw`END \1 LANGUAGE plpgsql; SELECT (?<columns>.*), testfunc\.sequelize_caught_exception FROM pg_temp\.testfunc\(\);`,
    String.raw`DROP FUNCTION IF EXISTS pg_temp\.testfunc\(\);?$`,
  ].join(' '),
  's',
)

/** The INSERT, if the text is exactly that wrapper. */
export function findCaughtInsert(text: string): string | undefined {
  const { insert, columns } = wrapper.exec(text)?.groups ?? {}
  return columns && `${insert} RETURNING ${columns.replaceAll('(testfunc.response).', '')}`
}

/** Needs an open transaction. */
export async function executeCaughtInsert(execute: Send, insert: SqlRequest): Promise<SqlResult> {
  const { withRows, empty } = sqlClients.postgres
  const control = (command: string) => execute({ text: `${command} holdfast_caught`, values: [] })
  await control('SAVEPOINT')
  const result = await execute(insert).catch(async (error: unknown) => {
    const { code, detail = '' } = Object(error)
    if (code !== '23505') throw error
    await control('ROLLBACK TO')
    return withRows(empty('SELECT'), [{ sequelize_caught_exception: detail }])
  })
  await control('RELEASE')
  return result
}
