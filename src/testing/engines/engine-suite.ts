/**
 * Live suites that name the engines they need. Without them a suite is skipped, and its title says how to install
 * what is missing; if the engines were asked for, the suite fails.
 */
import { decideSuite, type EngineName } from './availability.ts'

/** The part of a runner's `describe` that is used here; Vitest, Jest and `node:test` have it. */
export interface DescribeFunction {
  (title: string, body: () => void): unknown
  skip(title: string, body: () => void): unknown
}

export type EngineSuite = (
  engines: EngineName | readonly EngineName[],
  title: string,
  body: () => void,
) => void

export interface EngineSuiteOptions {
  /** The suites kill or pause their servers: skip them if the engine is one of `HOLDFAST_TEST_…=URL`. */
  readonly controlled?: boolean
}

/** Adapts a test runner so that a suite names its engines, and is skipped if they are not installed. */
export function engineSuiteWith(
  describe: DescribeFunction,
  { controlled = false }: EngineSuiteOptions = {},
): EngineSuite {
  return (needed, title, body) => {
    const engines = typeof needed === 'string' ? [needed] : needed
    const decision = decideSuite({ engines, controlled })
    if (decision.run) {
      describe(title, body)
    } else if (decision.as === 'skipped') {
      describe.skip(`${title} (${decision.reason})`, body)
    } else {
      describe(title, () => {
        throw new Error(`${title}: ${decision.reason}`)
      })
    }
  }
}
