/** The files of procedures hold only what runs, in a form that can be read. */
import { readdirSync, readFileSync } from 'node:fs'
import { expect, test } from 'vitest'
import { mysqlSchemas } from '../../../src/drivers/mysql-family/schema.ts'

const folder = new URL('../../../src/drivers/mysql-family/', import.meta.url)
const sourcesOf = (pattern: RegExp): string =>
  readdirSync(folder, { recursive: true, encoding: 'utf8' })
    .filter((path) => pattern.test(path))
    .map((path) => readFileSync(new URL(path, folder), 'utf8'))
    .join('\n')

test('the driver or another procedure calls every procedure', () => {
  const [code, sql] = [sourcesOf(/\.ts$/), sourcesOf(/^routines.*\.sql$/)]
  const names = Object.values(mysqlSchemas.mysql).flatMap(({ routines }) =>
    routines.mysql.map(({ sourceName }) => sourceName),
  )
  expect(
    names.filter((name) => !code.includes(`'${name}'`) && !sql.includes(`call ${name}(`)),
  ).toEqual([])
})

test('no line of a procedure is longer than 120 characters', () => {
  const lines = sourcesOf(/^routines.*\.sql$/).split('\n')
  expect(lines.filter((line) => line.length > 120)).toEqual([])
})
