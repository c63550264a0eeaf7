import { expect, test } from 'vitest'
import { inSchema, requireSchemaName } from '../../../../src/core/runtime/text/sql-schema-names.ts'

test.each([
  'select * from @holdfast_a a join @holdfast_b using (id) where @holdfast_a.id = @holdfast_f(1)',
  'create unique index if not exists holdfast_i on @holdfast_a (id); drop index @holdfast_i',
  "select nextval('@holdfast_s'), '@holdfast_a'::regclass, pg_notify('holdfast_channel', 'holdfast_a')",
  "-- the queue's holdfast_a\ndeclare r @holdfast_a%rowtype; x int := @holdfast_f('it''s')",
  'create trigger holdfast_t before insert on @holdfast_a execute function @holdfast_t()',
  'SAVEPOINT holdfast_s; ROLLBACK TO holdfast_s; RELEASE holdfast_s; select my_holdfast_a, "holdfast_a"',
])('qualifies exactly the marked names, once: %s', (marked) => {
  const qualified = marked.replaceAll('@', '"holdfast_jobs".')
  expect(inSchema(marked.replaceAll('@', ''), 'holdfast_jobs')).toBe(qualified)
  expect(inSchema(qualified, 'holdfast_jobs')).toBe(qualified)
})

test.each(['', 'pg_own', 'a"b', "a'b", 'a.b', '1a', 'a'.repeat(64), 1, null])(
  'refuses the schema name %j',
  (name) => expect(() => requireSchemaName(name)).toThrow(/^schema is .*; expected/),
)
