import { engineSuiteWith } from 'holdfast/testing/engines'
import { describe } from 'vitest'
import { engines } from '../../../features/jobs/workflow/engines.mjs'
import { logCases } from './log-cases.ts'
import { queueCases } from './queue-cases.ts'
import { serverOf } from './sides.ts'

export const engineSuite = engineSuiteWith(describe, { controlled: true })

export function pairSuite(from: string, to: string): void {
  const needs = [...new Set([...engines[from].needs, ...engines[to].needs])]
  engineSuite(needs, `messages from ${from} to ${to}`, () => {
    const [source, target, records] = [from, to, 'sqlite'].map(serverOf)
    queueCases(source, target)
    logCases(source, target, records)
  })
}
