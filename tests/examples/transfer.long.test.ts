/** The examples that move money between two real databases: every way to commit prints the same. */
import { spawnSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { describe, expect, it } from 'vitest'
import { engineSuiteWith } from '../../src/api/testing/engines.ts'

const engineSuite = engineSuiteWith(describe, { controlled: true })

function expectTransfers(name: string, source: string, target: string): void {
  const program = `examples/transfer/${name}.mjs`
  expect(readFileSync(program, 'utf8').trimEnd().split('\n').length).toBeLessThanOrEqual(40)
  const options = { encoding: 'utf8', timeout: 120_000 } as const
  const { status, stdout, stderr } = spawnSync(process.execPath, [program, source, target], options)
  expect(stdout, stderr).toBe(
    'committed: source 70, target 130\nrolled-back, above the limit: source 70, target 130\n',
  )
  expect(status, stderr).toBe(0)
}

it('tcc from sqlite to sqlite', () => expectTransfers('tcc', 'sqlite', 'sqlite'))

engineSuite('postgres', 'with Postgres', () => {
  it.each([
    ['two-phase-commit', 'postgres', 'sqlite'],
    ['three-phase-commit', 'postgres', 'postgres'],
  ])('%s from %s to %s', expectTransfers)
})

engineSuite(['postgres', 'mariadb'], 'with Postgres and MariaDB', () => {
  it.each([
    ['tcc', 'postgres', 'mariadb'],
    ['two-phase-commit', 'mariadb', 'postgres'],
    ['three-phase-commit', 'postgres', 'mariadb'],
  ])('%s from %s to %s', expectTransfers)
})
