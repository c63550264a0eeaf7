/** The SQL parser on generated statements, whole and damaged. */
import * as fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { HoldfastError } from '../../src/core/errors/errors.ts'
import {
  loadLexer,
  loadParser,
  parseStatement,
} from '../../src/features/sharding/sql/syntax/parser.ts'
import { render } from '../../src/features/sharding/sql/syntax/render.ts'
import { descendants, everyDescendant } from '../../src/features/sharding/sql/syntax/walk.ts'
import { fuzzRuns } from './fuzzing.ts'

const oneOf = (list: string) => fc.constantFrom(...list.split(' ¦ '))

/** Fills `E`, `Q` and `T` in a template with an expression, a query and a table. */
const fill = (templates: string, parts: Record<string, fc.Arbitrary<string>>) =>
  oneOf(templates).chain((template) =>
    fc
      .tuple(...template.split(/\b([EQT])\b(?!')/).map((part) => parts[part] ?? fc.constant(part)))
      .map((pieces) => pieces.join('')),
  )

const dialects = {
  postgres: {
    cells: `$1 ¦ $12::int ¦ E'\\'),(' ¦ e'\\101' ¦ '\\' ¦ $$),($$ ¦ 'a'\n'b' ¦ ARRAY[1, -2] ¦ '{}'::"s"."T"[] ¦ U&'a' ¦ 1_0 ¦ interval '1' day`,
    expressions:
      'E::text ¦ E ILIKE E ¦ E = ANY (E) ¦ (E)[E:] ¦ (E).a ¦ E AT TIME ZONE E ¦ ARRAY[E]',
    statements: `INSERT INTO t VALUES (E) ON CONFLICT (a) DO UPDATE SET b = E RETURNING * ¦ UPDATE t SET (a, b) = (E, E) FROM T ¦ SET LOCAL a TO 1 ¦ EXPLAIN (FORMAT JSON) Q`,
  },
  mysql: {
    cells: `? ¦ '\\'),(' ¦ "a""),(" ¦ '\\\\' ¦ 0xff ¦ _binary'a' ¦ n'a' ¦ 'a' 'b' ¦ @v ¦ 5--1 ¦ \`a\`.b ¦ 1a`,
    expressions:
      'E <=> E ¦ E DIV E ¦ BINARY E ¦ E + INTERVAL E DAY ¦ CONVERT(E USING utf8) ¦ MATCH (a) AGAINST (E)',
    statements: `INSERT IGNORE t SET a = E ON DUPLICATE KEY UPDATE b = VALUES(b) ¦ DELETE t FROM t, T ¦ SET @a = E, NAMES utf8 ¦ DESCRIBE Q`,
  },
}
const commonCells = `1 ¦ -2 ¦ 3.5e1 ¦ .5 ¦ 'a' ¦ 'it''s),(é😀' ¦ '' ¦ x'0f' ¦ NULL ¦ true ¦ now() ¦ f(1, 'b') ¦ CAST(7 AS char(2)) ¦ 1 + 2 ¦ (3) ¦ a ¦ /* ),( */ 4 ¦ (SELECT 1 FROM u)`
const noise = oneOf(
  `( ¦ ) ¦ [ ¦ ] ¦ , ¦ ; ¦ ' ¦ " ¦ \` ¦ \\ ¦ . ¦ * ¦ - ¦ --  ¦ # ¦ /* ¦ */ ¦ \n ¦ \0 ¦ $ ¦ $$ ¦ $0 ¦ ? ¦ :: ¦ @ ¦ \ud800 ¦ E ¦  select  ¦  values  ¦  with  ¦  not  ¦  as  ¦  in  ¦  using  ¦  join  ¦  __proto__  ¦  constructor  ¦ `,
)
const edits = fc.array(fc.tuple(fc.noBias(fc.nat()), fc.nat(6), noise), { maxLength: 3 })
const edited = (text: string, list: [number, number, string][]) =>
  list.reduce((before, [position, removed, added]) => {
    const at = position % (before.length + 1)
    return before.slice(0, at) + added + before.slice(at + removed)
  }, text)

/** The result, or the message of a refusal. */
function attempt<Result>(parse: () => Result): Result | string {
  try {
    return parse()
  } catch (error) {
    if (error instanceof HoldfastError && error.outcome === 'invalid') return error.message
    throw error
  }
}

describe.each(['postgres', 'mysql'] as const)('SC-9: SQL of %s', async (dialect) => {
  const [parse, lexer] = [await loadParser(dialect), await loadLexer(dialect)]
  const own = dialects[dialect]
  const cell = oneOf(`${commonCells} ¦ ${own.cells}`)
  function grammar(depth: number): Record<string, fc.Arbitrary<string>> {
    if (depth === 0) return { E: cell, Q: fc.constant('SELECT 1'), T: oneOf('t ¦ s.u AS v') }
    const inner = grammar(depth - 1)
    const expressions = `E ¦ E AND E ¦ NOT E ¦ (E = E) ¦ E || E ¦ E IN (E, E) ¦ E IN (Q) ¦ EXISTS (Q) ¦ (E IS NULL) ¦ CASE WHEN E THEN E END ¦ sum(E) OVER (ORDER BY E) ¦ ${own.expressions}`
    const queries =
      'SELECT E AS a, t.* FROM T WHERE E ¦ SELECT E FROM T GROUP BY E HAVING E ¦ (Q) UNION ALL (Q) ¦ WITH w AS (Q) SELECT E ¦ SELECT E FROM T ORDER BY E DESC LIMIT 1 FOR UPDATE'
    const tables = 'T ¦ T LEFT JOIN u ON E ¦ T JOIN u USING (a) ¦ (Q) AS d'
    return { E: fill(expressions, inner), Q: fill(queries, inner), T: fill(tables, inner) }
  }
  const statements = fill(
    `Q ¦ INSERT INTO t (a) Q ¦ UPDATE t SET a = E WHERE E ¦ DELETE FROM t WHERE E ¦ Q; Q ¦ START TRANSACTION READ ONLY ¦ ROLLBACK TO SAVEPOINT a ¦ CREATE TABLE t (a int DEFAULT 1) ¦ ${own.statements}`,
    grammar(2),
  )

  it('gives a tree with every parameter and the same text, or a refusal', async () => {
    let accepted = 0
    const property = fc.property(statements, edits, (whole, list) => {
      const parsed = attempt(() => parse(edited(whole, list)))
      if (typeof parsed === 'string') return
      accepted++
      for (const statement of parsed) {
        const { text, tree, parameters } = statement
        const written = lexer.scan(text).filter(({ type }) => type === 'parameter')
        expect(parameters.map(({ start }) => start)).toEqual(written.map(({ start }) => start))
        const nodes = descendants(tree)
        for (const node of nodes)
          if ('start' in node) expect(node.start <= node.end && node.end <= text.length).toBe(true)
        if ('table' in tree || 'order' in tree)
          expect(nodes.filter(({ kind }) => kind === 'parameter')).toHaveLength(written.length)
        if (dialect === 'mysql' || parameters.length === 0)
          expect(render(statement, parameters, []).text).toBe(text)
      }
    })
    await fc.assert(property, fuzzRuns(400))
    expect(accepted).toBeGreaterThan(40)
  })

  it('ends for long runs of any piece', async () => {
    const property = fc.property(statements, fc.nat(), fc.nat(12), (text, position, length) => {
      const at = position % text.length
      attempt(() =>
        parse(text.slice(0, at) + text.slice(at, at + length).repeat(7_000) + text.slice(at)),
      )
    })
    await fc.assert(property, fuzzRuns(10))
  })

  it('reads the rows that it leaves out of a long INSERT as it reads all others', async () => {
    const described = (parsed: ReturnType<typeof parse>) =>
      parsed.map(({ text, tree, parameters }) => ({
        text: text.trimStart(),
        parameters,
        tree: JSON.stringify(tree, (name, value) => {
          if (name === 'samples') return undefined
          return name === 'rows'
            ? Array.from(value, ({ start, end, cells }) => [start, end, [...cells]])
            : value
        }),
        nodeCount: [...everyDescendant(tree)].length,
        names: new Set(
          descendants(tree)
            .map((node) => ('name' in node ? node.name : node.kind))
            .filter((name) => name !== 'literal' && name !== 'operation'),
        ),
      }))
    const insert = fc
      .tuple(
        fc.array(cell, { minLength: 1, maxLength: 3 }),
        fc.array(fc.nat(), { minLength: 12, maxLength: 30 }),
      )
      .map(([cells, picks]) => {
        const rows = picks.map((pick) => `(${pick % 100}, ${cells[pick % cells.length]})`)
        return `VALUES ${rows.join(picks[0] % 2 ? ',' : ' , -- a\n')}`
      })
    const script = fill(
      `INSERT INTO t Q ¦ INSERT INTO t (a, b) Q RETURNING E ¦ SELECT E; INSERT INTO t Q; INSERT INTO u Q; SELECT E ¦ WITH w AS (INSERT INTO t Q) SELECT E ¦ INSERT INTO t Q UNION Q ¦ /* /* */ INSERT INTO t Q */ SELECT 1`,
      { Q: insert, E: cell },
    )
    // Only a long text is condensed.
    const padding = ' '.repeat(65_536)
    let condensed = 0
    const property = fc.property(script, edits, (whole, list) => {
      const text = `${edited(whole, list)}\n${padding}`
      const expected = attempt(() =>
        described(lexer.tokenize(text).map((one) => parseStatement(one, dialect))),
      )
      const actual = attempt(() => parse(text))
      if (typeof actual === 'string') return void expect(expected).toBeTypeOf('string')
      // The server rejects some values that the grammar takes, such as an invalid escape.
      if (typeof expected === 'string' && /invalid|must be/.test(expected)) return
      expect(described(actual)).toEqual(expected)
      const isCondensed = (node) => node.kind === 'values' && node.samples.length < node.rows.length
      if (actual.some(({ tree }) => descendants(tree).some(isCondensed))) condensed++
    })
    await fc.assert(property, fuzzRuns(150))
    expect(condensed).toBeGreaterThan(10)
  })
})
