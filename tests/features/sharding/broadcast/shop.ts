/** A test fixture: two shards with broadcast tables. The even tenants are in "a", which is the source, and the odd ones in "b". */
import { expect, vi } from 'vitest'
import { byList, type ShardsOptions } from '../../../../src/api/data.ts'
import type { Engine, Fixture } from '../fixture.ts'
import { inTurn, isMysql, rowsIn } from '../resharding/moving.ts'

export const tenants = [1, 2, 3, 4, 5, 6, 7, 8]
const placement = byList({ a: ['2', '4', '6', '8'], b: ['1', '3', '5', '7'] })

export const randomText = (engine: Engine): string =>
  ({ postgres: 'md5(random()::text)', sqlite: 'hex(randomblob(8))' })[engine] ?? 'uuid()'

export const serial = (engine: Engine): string =>
  ({ postgres: 'SERIAL PRIMARY KEY', sqlite: 'INTEGER PRIMARY KEY' })[engine] ??
  'INT AUTO_INCREMENT PRIMARY KEY'

/** @param time such as `AFTER INSERT ON plans`. */
export function trigger(engine: Engine, name: string, time: string, body: string): string {
  if (engine !== 'postgres') return `CREATE TRIGGER ${name} ${time} FOR EACH ROW BEGIN ${body}; END`
  return `CREATE FUNCTION ${name}() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN ${body}; RETURN NEW; END $$;
    CREATE TRIGGER ${name} ${time} FOR EACH ROW EXECUTE FUNCTION ${name}()`
}

/** Gives the column a random value at each update, as a trigger for `updated_at` gives it the time. */
export function touch(engine: Engine, table: string, column: string): string {
  const value = randomText(engine)
  if (engine === 'sqlite') {
    const body = `UPDATE ${table} SET ${column} = ${value} WHERE id = NEW.id`
    return trigger(engine, `touch_${table}`, `AFTER UPDATE ON ${table}`, body)
  }
  const body = isMysql(engine) ? `SET NEW.${column} = ${value}` : `NEW.${column} := ${value}`
  return trigger(engine, `touch_${table}`, `BEFORE UPDATE ON ${table}`, body)
}

export async function openShop(
  fixture: Fixture,
  schema: readonly string[],
  options: Partial<ShardsOptions<unknown>> & { readonly broadcast: readonly string[] },
) {
  const { a, b } = await fixture.databases(['a', 'b'], ...schema)
  function reopen(changes: Partial<ShardsOptions<unknown>> = {}) {
    const definition = { databases: { a, b }, placement, tables: { orders: 'tenant' } }
    const shop = fixture.open({ ...definition, ...options, ...changes })
    const events = vi.spyOn(shop.node.observer, 'event')
    return {
      ...shop,
      change: (...texts: string[]) => shop.broadcast((tx) => inTurn(tx, texts)),
      eventNames: () => events.mock.calls.map(([name]) => name),
    }
  }
  return {
    ...reopen(),
    reopen,
    a,
    b,
    /** Inserts a row for each tenant, past the shards. */
    async fill(table: string, values: (tenant: number) => unknown): Promise<void> {
      for (const [at, database] of [a, b].entries()) {
        const own = tenants.filter((tenant) => tenant % 2 === at)
        await database.ask(`INSERT INTO ${table} VALUES ${own.map((one) => `(${values(one)})`)}`)
      }
    },
    async expectEqualCopies(): Promise<void> {
      for (const table of options.broadcast) {
        const select = `SELECT * FROM ${table}`
        expect(await rowsIn([b], select), table).toEqual(await rowsIn([a], select))
      }
    },
  }
}
