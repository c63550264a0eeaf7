/** `holdfast` as it is typed: help, version, typing errors, completion. */
import { execFileSync, spawnSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import process from 'node:process'
import { fileURLToPath } from 'node:url'
import { describe, expect, it } from 'vitest'
import { commands } from '../../../src/tools/cli/commands.ts'

const program = fileURLToPath(new URL('../../../dist/tools/cli/main.js', import.meta.url))

function holdfast(...args: readonly string[]): readonly [number | null, string, string] {
  const { status, stdout, stderr } = spawnSync(process.execPath, [program, ...args], {
    encoding: 'utf8',
  })
  return [status, stdout, stderr]
}

describe('help', () => {
  it.each(commands.map(({ name }) => name))('%s', (name) => {
    const words = name.split(' ')
    const [code, stdout, stderr] = holdfast(...words, '--help')
    expect([code, stderr]).toEqual([0, ''])
    expect(stdout).toMatch(new RegExp(`^usage: holdfast ${name} `))
    const options = commands.find((command) => command.name === name)?.options ?? {}
    for (const option of Object.keys(options)) expect(stdout).toContain(`--${option}`)
    expect(holdfast('help', ...words)[1]).toBe(stdout)
  })

  it('lists all commands, or those of a group', () => {
    const [code, stdout] = holdfast('--help')
    expect(code).toBe(0)
    for (const { name } of commands) expect(stdout).toContain(`  ${name.split(' ')[0]} `)
    expect(holdfast('cluster', '--help')[1]).not.toContain('simulate')
  })
})

it('--version is the version', () => {
  const file = readFileSync(new URL('../../../package.json', import.meta.url), 'utf8')
  expect(holdfast('--version')).toEqual([0, `${JSON.parse(file).version}\n`, ''])
})

it.each([
  [['smulate'], 'there is no command "smulate"; did you mean "holdfast simulate"?'],
  [['cluster', 'stauts'], 'no command "cluster stauts"; did you mean "holdfast cluster status"?'],
  [['frobnicate'], 'there is no command "frobnicate"; expected one of demo, example, lab,'],
  [['--json', 'doctor'], 'there is no command "--json"'],
  [['simulate', 'lock', '--seds', '3'], 'has no option --seds; did you mean --seeds?'],
  [['simulate', 'lock', '--seeds=abc'], '--seeds is "abc"; expected a whole number from 1'],
  [['check', '--', '--help'], '--model is missing; expected one of register,'],
  [['up', 'a\nb'], 'cannot load the plan'],
])('%j is refused with 2 and one line', (args, words) => {
  const [code, stdout, stderr] = holdfast(...args)
  expect([code, stdout]).toEqual([2, ''])
  expect(stderr).toMatch(/^holdfast: .*\n$/)
  expect(stderr).toContain(words)
})

it('without a command the help goes to the error stream, with 2', () => {
  for (const args of [[], ['cluster']]) {
    expect(holdfast(...args)).toEqual([2, '', expect.stringMatching(/^usage: holdfast/)])
  }
})

it.each([
  [
    '',
    'demo example lab completion console work transactions locks rules logs doctor migrate tables move reencrypt erase uninstall up cluster agent dns policy simulate check help --help --version',
  ],
  ['sim', 'simulate'],
  ['cluster st', 'start status'],
  ['cluster add a b --m', '--members'],
  ['simulate lock --see', '--seeds --seed --seed-seconds'],
  ['simulate lock --faults slow', 'slow-network slow-disk'],
  ['check history --model c', 'cas-register counter'],
])('bash completes "holdfast %s"', (line, expected) => {
  const words = ['holdfast', ...line.split(' ')]
  const script = `source <("$0" "$1" completion); shift; COMP_WORDS=("$@"); COMP_CWORD=$(($# - 1))
    _holdfast; echo "\${COMPREPLY[*]}"`
  const parameters = ['-c', script, process.execPath, program, ...words]
  expect(execFileSync('bash', parameters, { encoding: 'utf8' })).toBe(`${expected}\n`)
})

it('refuses HOLDFAST_EXIT_CODES, because the script that sets it would misread the exit code', () => {
  const env = { ...process.env, HOLDFAST_EXIT_CODES: '0.1' }
  const ran = spawnSync(process.execPath, [program, '--version'], { env, encoding: 'utf8' })
  expect([ran.status, ran.stdout]).toEqual([1, ''])
  expect(ran.stderr).toContain('HOLDFAST_EXIT_CODES was removed')
})
