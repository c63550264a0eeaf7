/** How the build names routines. A name that missed a change would leave old code running in every existing store. */
import { expect, test } from 'vitest'
import { sqlModule } from '../../../scripts/build/sql-files.mjs'
import {
  installedNames,
  withInstalledNames,
} from '../../../src/core/runtime/migrations/sql-routines.ts'

const source = `-- The innermost.
create procedure if not exists holdfast_inner()
begin
  insert into holdfast_inner (note) values ('a  -- b'); -- it's a table
end
;

create procedure if not exists holdfast_middle()
begin
  call holdfast_inner();
end
;

create procedure if not exists holdfast_outer()
begin
  call holdfast_middle();
end
;

create or replace function holdfast_alone(n int) returns int language sql as $$ select holdfast_alone(n) $$
;
`

const build = (text: string) =>
  new Function(sqlModule('routines/a.sql', text).replace('export const routines =', 'return'))()

function renamedBy(before: string, after: string): string[] {
  expect(source).toContain(before)
  const names = installedNames(build(source))
  return build(source.replace(before, after))
    .filter(({ sourceName, name }) => names.get(sourceName) !== name)
    .map(({ sourceName }) => sourceName)
}

test('a change renames the routine and all that call it, and no other', () => {
  expect(renamedBy('(note)', '(text)')).toEqual([
    'holdfast_inner',
    'holdfast_middle',
    'holdfast_outer',
  ])
  expect(renamedBy('call holdfast_middle();', 'call holdfast_inner();')).toEqual(['holdfast_outer'])
  expect(renamedBy('n int', 'n bigint')).toEqual(['holdfast_alone'])
})

test('comments and layout do not count, except inside a string', () => {
  expect(renamedBy('The innermost.', 'Another\n-- comment.')).toEqual([])
  expect(renamedBy(" -- it's a table", '')).toEqual([])
  expect(renamedBy(' values', '\n\n    -- why\n    values')).toEqual([])
  expect(renamedBy('a  --', 'a --')).toContain('holdfast_inner')
  expect(renamedBy('-- b', '-- c')).toContain('holdfast_inner')
})

test('calls use the installed names, and a table keeps its own', () => {
  const routines = build(source)
  const [inner, middle] = routines
  expect(inner.name).toMatch(/^holdfast_inner_[0-9a-f]{8}$/)
  expect(inner.statement).toBe(
    `create procedure if not exists ${inner.name}()\nbegin\n  insert into holdfast_inner (note) values ('a  -- b');\nend`,
  )
  expect(middle.statement).toContain(`call ${inner.name}();`)
  expect(
    withInstalledNames('select holdfast_inner() from holdfast_inner', installedNames(routines)),
  ).toBe(`select ${inner.name}() from holdfast_inner`)
})

test.each([
  ['call holdfast_middle', 'call holdfast_gone', 'holdfast_outer calls holdfast_gone'],
  ['exists holdfast_outer', 'exists holdfast_inner', 'holdfast_inner is defined twice'],
  ['holdfast_outer', `holdfast_${'x'.repeat(46)}`, 'longer than 63'],
  ['end\n;\n', 'end;\n', 'statement 1 creates 2 routines'],
])('the build refuses %j changed to %j', (before, after, message) => {
  expect(() => build(source.replace(before, after))).toThrow(message)
})
