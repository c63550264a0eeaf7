/** The first program of the guide, run against the built package. */
import { execFileSync } from 'node:child_process'
import { mkdirSync, symlinkSync, writeFileSync } from 'node:fs'
import { expect, it } from 'vitest'
import { root, samples, shown } from '../../../docs/samples.ts'
import { temporaryFolder } from '../map-reduce/fixture.ts'

export function guideCases(): void {
  it.for(
    samples().filter(({ testedBy }) => testedBy === 'tests/features/batch/sql-engines/guide.ts'),
  )('$place runs', (sample) => {
    const cwd = temporaryFolder()
    mkdirSync(`${cwd}/node_modules`)
    symlinkSync(root, `${cwd}/node_modules/holdfast`)
    symlinkSync(
      `${root}/tests/features/batch/sql-engines/node_modules/@duckdb`,
      `${cwd}/node_modules/@duckdb`,
    )
    writeFileSync(`${cwd}/program.mjs`, sample.code)
    const output = execFileSync(process.execPath, ['program.mjs'], { cwd, encoding: 'utf8' })
    expect(output.trim().split('\n')).toEqual([...shown(sample)])
  })
}
