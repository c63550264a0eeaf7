/** Tables of statements. A row states one aspect of its plan, and a file in `recorded` has the whole plan or refusal. */
import { describe, expect, it } from 'vitest'
import { createPlanner, outline, type PlannerOptions, shopTables } from '../planner.ts'
import { dialectsOf, expectRecorded, forDialect, statementLine } from '../recorded.ts'

/** A regular expression stands for a refusal. */
type Result = string | readonly string[] | RegExp
/** A dialect that is left out is not tested. */
type Expected = Result | { readonly postgres?: Result; readonly mysql?: Result }
export type Row = readonly [sql: string, expected: Expected, values?: unknown[]]

/** Those of the planner, and more with table shards and with special types. */
export const tables = {
  ...shopTables,
  tags: {
    columns: 'id int, user_id int, event_id int',
    key: 'user_id',
    tableShards: { count: 2, key: 'event_id' },
  },
  logs: { columns: 'id int, user_id int', key: 'user_id', tableShards: { count: 3, key: 'id' } },
  visits: { columns: 'id int, user_id int', key: 'user_id', tableShards: { count: 3 } },
  messages: {
    columns: 'id int, user_id int, recipient_id int',
    key: 'user_id',
    references: { recipient_id: 'users.id' },
  },
  tasks: {
    columns:
      "id int, user_id int, state enum('new','done'), flags set('x','y'), score float, doc json, born year",
    key: 'user_id',
    tableShards: { count: 2, key: 'id' },
  },
}

function wholePlan({ kind, keys, databases, reason, steps }): string[] {
  const shown = typeof keys === 'string' ? keys : keys.slice(0, 9).join(' ')
  return [
    `${kind} [${shown}] in ${databases}: ${reason}`,
    ...steps.flatMap(({ kind, description, statements }) => [
      `${kind}: ${description}`,
      ...statements.map(({ database, sql, values }) => statementLine(database, sql, values)),
    ]),
  ]
}

/** @param aspect gives the part of a plan that the rows state. */
export function planTable(
  name: string,
  aspect: (plan) => unknown,
  rows: readonly Row[],
  options: PlannerOptions = {},
  call: object = { acrossShards: 'atomic' },
): void {
  const rowsOf = (dialect: string) =>
    rows.flatMap(([sql, given, values]) => {
      const expected = forDialect(given, dialect)
      return expected === undefined ? [] : [{ sql, expected, values }]
    })
  const dialects = (['postgres', 'mysql'] as const).filter((dialect) => rowsOf(dialect).length > 0)
  const planners = {}
  describe.each(dialects)(`${name} on %s`, async (dialect) => {
    const explain = await createPlanner(dialect, { tables, ...options })
    planners[dialect] = explain
    for (const { sql, expected, values } of rowsOf(dialect)) {
      it(values ? `${sql} with ${values.map(String)}` : sql, () => {
        const actual = () => aspect(explain(sql, values, call))
        if (!(expected instanceof RegExp)) return expect(actual()).toEqual(expected)
        // Every refusal has a reason, and then a remedy.
        const message = expect.stringMatching(/^\S.*[^.\s](\. [A-Z].+\.|; expected .+)$/s)
        expect(actual).toThrow(expected)
        expect(actual).toThrow(expect.objectContaining({ outcome: 'invalid', message }))
      })
    }
  })
  it(`${name}, as recorded`, () =>
    expectRecorded(
      name,
      rows.map(([sql, expected, values]) => ({
        title: statementLine('', sql, values),
        dialects: dialectsOf(expected),
        record(dialect) {
          try {
            return wholePlan(planners[dialect](sql, values, call))
          } catch (error) {
            return [`refused: ${error.message}`]
          }
        },
      })),
    ))
}

export const keysOf = ({ keys }): string => (typeof keys === 'string' ? keys : keys.join(' '))

/** Each statement, after its database. */
export const statementsOf = (plan): string[] =>
  outline(plan).flatMap(
    (line) => /^\S+ (\w: .*)/.exec(line)?.[1].replaceAll(/(?<=\() | (?=[),])/g, '') ?? [],
  )

/** The statements of the first database. */
export function sqlOf(plan): string {
  const statements = statementsOf(plan)
  const own = statements.filter((line) => line[0] === statements[0][0])
  return own.map((line) => line.slice(3)).join('; ')
}

export const otherShards = /needs rows of \w+ from other shards/

export const prefixed = (prefix: string, rows: Row[]): Row[] =>
  rows.map(([sql, ...rest]) => [`${prefix} ${sql}`, ...rest])

const stepWords = [
  [/parts of a subquery/, 'rows'],
  [/primary keys for the page/, 'page'],
  [/which an EXISTS holds/, 'matches'],
  [/any one database/, 'anywhere'],
  [/one database of its keys/, 'whole'],
  [/Concatenates/, 'concatenate'],
  [/Gathers/, 'gather'],
  [/unmatched/, 'unmatched'],
  [/aggregates/, 'regroup'],
  [/duplicates/, 'distinct'],
  [/sorts/, 'sort'],
  [/primary key\.$/, 'one row'],
] as const

/** The steps in a word each, with the numbers of a page. */
export const methodOf = ({ steps }): string =>
  steps
    .flatMap(({ description }) => [
      ...stepWords.flatMap(([pattern, word]) => (pattern.test(description) ? word : [])),
      ...(description.match(/(skips|keeps) \d+/g) ?? []),
    ])
    .join(', ')
