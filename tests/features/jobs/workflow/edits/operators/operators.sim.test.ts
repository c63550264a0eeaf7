/**
 * Whatever operators do during deploys, no finished step repeats under a new id unless it was compensated or a fork was asked
 * to, a step is compensated at most once and under no live run, and every signal is read once or listed.
 */
import { expect, it } from 'vitest'
import { range } from '../../../guarantees/helpers.ts'
import { test } from '../../../guarantees/virtual-time.ts'
import { Generator } from '../programs.ts'
import { programOf, textOf } from './programs.ts'
import { runTrial } from './trial.ts'

const seeds = range(Math.max(25, Number(process.env.HOLDFAST_SEEDS ?? 0))).map((at) => at + 1)
const accepted = new Set<string>()

for (const seed of seeds) {
  test(`seed ${seed}`, async (fixture) => {
    const random = new Generator(seed)
    const program = programOf(random)
    const text = [program.firstPass, program.body].map(textOf).filter(Boolean).join(' => ')
    const { violations, commands } = await runTrial(fixture, program, random)
    for (const { command } of commands) accepted.add(command)
    const report = [
      `seed ${seed} breaks [${[...new Set(violations.map(({ rule }) => rule))]}]: ${text}`,
      commands.map(({ command, run, detail }) => `${command} ${run} ${detail}`.trim()).join(', '),
      ...violations.slice(0, 3).map((one) => one.text),
    ]
    expect(violations.length, report.join('\n')).toBe(0)
  })
}

it('has had every command accepted', () => {
  expect([...accepted].sort().join(' ')).toBe(
    'cancel deploy force fork resume retry rollBack signal skip',
  )
})
