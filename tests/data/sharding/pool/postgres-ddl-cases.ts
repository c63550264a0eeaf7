/** Other spellings of DDL on Postgres get the checks of the plain ones. */
import { it } from 'vitest'
import type { PoolFixture } from './fixture.ts'

export function postgresDdlCases(fixture: PoolFixture): void {
  if (fixture.engine !== 'postgres') return
  /** It rolls back, because the cases share the tables. */
  const tried = (text: string) => (pool) =>
    fixture.withConnection(pool, async (connection) => {
      await connection.query('BEGIN')
      await connection.query(text).finally(() => connection.query('ROLLBACK'))
    })

  it.each([
    ['ALTER TABLE order_items * DROP user_id', /placed by user_id/],
    ['ALTER TABLE order_items * ALTER user_id TYPE text', /as integer/],
    ['ALTER TABLE users * RENAME TO people', /renamed/],
    ['ALTER INDEX users RENAME TO people', /Use ALTER TABLE/],
    ['ALTER INDEX IF EXISTS public.products RENAME TO goods', /Use ALTER TABLE/],
    ['ALTER INDEX notes RENAME TO orders', /renamed/],
    ['ALTER VIEW users RENAME COLUMN id TO code', /Use ALTER TABLE/],
    ['ALTER TYPE users RENAME ATTRIBUTE id TO code', /Use ALTER TABLE/],
    ['CREATE TABLE admins () INHERITS (users)', /inherit/],
    ['CREATE TABLE admins () INHERITS (notes, products)', /inherit/],
    ['ALTER TABLE notes ADD extra int, INHERIT users', /inherit/],
    ['ALTER TABLE users INHERIT notes', /inherit/],
  ])('refuses the spelling %s', (text, reason) => fixture.refused(tried(text), reason))

  it.each([
    'ALTER TABLE orders * ADD extra int',
    'TRUNCATE order_items *, orders *',
    'ALTER INDEX users_pkey RENAME TO users_key',
    'CREATE TABLE drafts () INHERITS (notes)',
    'ALTER TABLE users ADD inherit int, ADD CHECK (inherit BETWEEN 1 AND 2) NO INHERIT',
  ])('accepts the spelling %s', (text) => tried(text)(fixture.pool))
}
