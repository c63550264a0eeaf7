/**
 * Compares all that a table of cases sends and returns with a file in the folder `recorded` beside the test. After an intended
 * change, run the test with `--update`, and review the difference.
 */
import { createHash } from 'node:crypto'
import { inspect } from 'node:util'
import { expect } from 'vitest'
import type { Dialect } from './planner.ts'

interface Case {
  readonly title: string
  readonly dialects: readonly Dialect[]
  record(dialect: Dialect): readonly string[] | Promise<readonly string[]>
}

const isPerDialect = (expected: unknown) =>
  typeof expected === 'object' && !Array.isArray(expected) && !(expected instanceof RegExp)

/** An expectation is for both dialects, or an object with one for each dialect that is tested. */
export const forDialect = (expected, dialect: string) =>
  isPerDialect(expected) ? expected[dialect] : expected

export const dialectsOf = (expected): Dialect[] =>
  (['postgres', 'mysql'] as const).filter((one) => forDialect(expected, one) !== undefined)

export const shown = (value: unknown): string =>
  inspect(value, { depth: 5, breakLength: Infinity, compact: true, maxArrayLength: 12 })

/** Without the quotes around names and the numbers of parameters, so that both dialects can share a line. */
export const plainSql = (sql: string): string =>
  sql
    .replaceAll(/["`]|(?<=\$)\d+/g, '')
    .replaceAll(/\s+/g, ' ')
    .trim()
    .replaceAll('$', '?')

const lengthMax = 1_500

export function statementLine(database: string, sql: string, values: readonly unknown[] = []) {
  let text = plainSql(sql)
  if (text.length > lengthMax)
    text = `${text.slice(0, 200)} … ${text.length} characters, ${createHash('sha256').update(text).digest('hex').slice(0, 8)}`
  return `${database && `  ${database}: `}${text}${values.length > 0 ? ` with ${shown(values)}` : ''}`
}

/** Writes a statement once if it goes to several databases in a row. */
function folded(lines: readonly string[]): string {
  const result: string[] = []
  for (const line of lines) {
    const [, database, text] = /^ {2}(\w): (.*)/.exec(line) ?? []
    const [, others, previous] = /^ {2}([\w,]+): (.*)/.exec(result.at(-1) ?? '') ?? []
    if (text && text === previous && !others.includes(database))
      result[result.length - 1] = `  ${others},${database}: ${text}`
    else result.push(line)
  }
  return result.map((line) => `  ${line}\n`).join('')
}

export async function expectRecorded(name: string, cases: readonly Case[]): Promise<void> {
  const entries: string[] = []
  for (const { title, dialects, record } of cases) {
    const texts: string[] = []
    for (const dialect of dialects) texts.push(folded(await record(dialect)))
    const isShared = texts[0] === texts[1]
    const parts = isShared ? [texts[0]] : texts.map((text, at) => ` ${dialects[at]}\n${text}`)
    entries.push(`${title}\n${parts.join('')}`)
  }
  const file = name.toLowerCase().split(',')[0].replaceAll(/\W+/g, '-')
  await expect(entries.join('\n')).toMatchFileSnapshot(`recorded/${file}.txt`)
}
