/** Other spellings of DDL on Postgres get the checks of the plain ones. */
import { expect, it } from 'vitest'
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
    ['DO $$ BEGIN ALTER TABLE users ADD number serial; END $$', /would repeat/],
    ['DO $$ BEGIN ALTER TABLE order_items ALTER user_id TYPE text; END $$', /as integer/],
    ['ALTER TABLE users DETACH PARTITION old_users', /would count as unsharded/],
  ])('refuses the spelling %s', (text, reason) => fixture.refused(tried(text), reason))

  it.each([
    'ALTER TABLE orders * ADD extra int',
    'TRUNCATE order_items *, orders *',
    'ALTER INDEX users_pkey RENAME TO users_key',
    'CREATE TABLE drafts () INHERITS (notes)',
    'ALTER TABLE users ADD inherit int, ADD CHECK (inherit BETWEEN 1 AND 2) NO INHERIT',
  ])('accepts the spelling %s', (text) => tried(text)(fixture.pool))

  it('renames indexes and sequences in every database with ALTER TABLE', async () => {
    const { shop } = await fixture.open()
    await shop.migrate(`CREATE INDEX by_id ON users (id); CREATE INDEX by_user ON orders (user_id);
      CREATE SEQUENCE owned_numbers OWNED BY users.id; CREATE SEQUENCE numbers`)
    const kinds = {
      by_id: 'INDEX',
      by_user: 'INDEX',
      owned_numbers: 'SEQUENCE',
      numbers: 'SEQUENCE',
    }
    for (const [name, kind] of Object.entries(kinds)) {
      await shop.migrate(`ALTER TABLE ${name} RENAME TO renamed`)
      await shop.migrate('ALTER TABLE IF EXISTS ONLY public.renamed OWNER TO CURRENT_USER')
      // It fails if any database lacks the new name.
      await shop.migrate(`DROP ${kind} renamed`)
      await expect(shop.migrate(`DROP ${kind} ${name}`)).rejects.toThrow(/does not exist/)
    }
  })
}
