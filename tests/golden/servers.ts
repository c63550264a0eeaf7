/** Which dumps of servers CI reads. The long tests read the rest. */
import { describe, test } from 'vitest'
import { engineSuiteWith } from '../../src/api/testing/engines.ts'
import { opens } from './opens.mjs'
import { releases } from './stores.mjs'

const engineSuite = engineSuiteWith(describe, { controlled: true })
const versions = Object.keys(releases)

/** The oldest dump passes through every migration, and the newest has every kind of data. */
const isInCi = (version: string, engine: string): boolean =>
  engine === 'postgres' || version === versions[0] || version === versions.at(-1)

export function openDumps(part: 'ci' | 'rest'): void {
  for (const version of versions) {
    for (const engine of ['redis', 'postgres', 'mariadb'] as const) {
      if (isInCi(version, engine) !== (part === 'ci')) continue
      engineSuite(engine, `a dump of ${version}`, () => void test(...opens(version, engine)))
    }
  }
}
