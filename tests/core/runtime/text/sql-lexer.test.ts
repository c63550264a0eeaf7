import * as fc from 'fast-check'
import { expect, it } from 'vitest'
import { sqlCode, sqlTokens } from '../../../../src/core/runtime/text/sql-lexer.ts'
import { numberPlaceholders } from '../../../../src/core/runtime/text/sql-text.ts'

it.each([
  ['postgres', "a /* /* x */ it's */ b -- '\rc", 'a b c'],
  ['postgres', "a $é$ ' $$ $É$ $é$ b", 'a b'],
  ['postgres', 'é$a$ b $1 c$a$', 'é$a$ b $1 c$a$'],
  ['postgres', "a E'''\\'' b '\\' date'\\' c", 'a b date c'],
  ['postgres', "a e'x' -- y\n '\\'' b", 'a b'],
  ['postgres', 'a # b[1] "x""y" c', 'a # b[1] c'],
  ['mysql', "a '\\'' \"\\\"\" `\\` b # '\nc", 'a b c'],
  ['mysql', 'a--b --\tx\nc --', 'a--b c'],
  ['mysql', 'a /* /* */ b /*!50000 c */ /*M!100600 d*/ /*+ x */', 'a b c d'],
  ['mysql', "a */*'*/ b", 'a * b'],
  ['sqlite', "a ['] `'` '\\' /* /* */ b /* x", 'a b'],
  ['spark', "a r'\\' '\\'' /* /* */ */ b -- x\\\ny", 'a b'],
] as const)('finds the code on %s in %j', (dialect, sql, code) => {
  expect(sqlCode(sql, dialect).trim().replaceAll(/\s+/g, ' ')).toBe(code)
})

it('loses no character of any text', async () => {
  const texts = fc.string({ unit: fc.constantFrom(...'\'"`[]\\$e-#!\n ', '/*', '*/') })
  const dialects = fc.constantFrom('postgres', 'mysql', 'sqlite', 'spark')
  const isKept = fc.property(
    texts,
    dialects,
    (sql, dialect) =>
      sqlTokens(sql, dialect)
        .map(({ text }) => text)
        .join('') === sql,
  )
  await fc.assert(isKept, { seed: 1, numRuns: 2_000 })
})

it('numbers only the question marks that are code', () => {
  expect(numberPlaceholders("SELECT ?, 'why?', a[?] -- ?", '$')).toBe(
    "SELECT $1, 'why?', a[$2] -- ?",
  )
})

it.each([
  ['mysql', "'", '\\n', "'"],
  ['postgres', "E'", '\\\\', "'"],
  ['postgres', "E''\n", '  ', "''"],
  ['postgres', '$$', 'ab', '$$'],
  ['sqlite', "'", "''", "'"],
  ['spark', '--', '\\\n', ''],
] as const)('reads a token on %s with %j and millions of %j', (dialect, open, unit, close) => {
  const tokens = sqlTokens(`${open}${unit.repeat(7_000_000)}${close}\nb`, dialect)
  expect([tokens.length, tokens[1]?.text]).toEqual([2, '\nb'])
})
