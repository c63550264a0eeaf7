import { readdirSync, readFileSync } from 'node:fs'
import { expect, it } from 'vitest'
import { affectedTests, runtimeImportsOf } from '../../scripts/tests/affected-tests.mjs'

const foldersIn = (parent) =>
  readdirSync(parent, { withFileTypes: true })
    .filter((entry) => entry.isDirectory())
    .map(({ name }) => name)

it('each folder of tests has the name of one in src, or is explained in its README', () => {
  const readme = readFileSync('tests/README.md', 'utf8')
  const others = foldersIn('tests').filter((name) => !foldersIn('src').includes(name))
  expect(others.filter((name) => !readme.includes(`| \`${name}\``))).toEqual([])
})

it('a change affects the tests beside it, those that reach it by imports, and those of all areas', () => {
  const imports = {
    'src/core/values/codec.ts': [],
    'src/features/jobs/job.ts': ['src/core/values/codec.ts'],
    'src/features/jobs-admin/admin.ts': [],
    'src/tools/cli/work.ts': ['src/features/jobs/job.ts'],
    'tests/core/values/codec.test.ts': ['src/core/values/codec.ts'],
    'tests/features/jobs/child.live.test.ts': [],
    'tests/features/jobs-admin/admin.test.ts': ['src/features/jobs-admin/admin.ts'],
    'tests/golden/files.live.test.ts': [],
    'tests/tools/cli/fixture.ts': ['src/tools/cli/work.ts'],
    'tests/tools/cli/work.test.ts': ['tests/tools/cli/fixture.ts'],
  }
  expect(affectedTests(['features/jobs'], Object.keys(imports), (path) => imports[path])).toEqual([
    'tests/features/jobs/child.live.test.ts',
    'tests/golden/files.live.test.ts',
    'tests/tools/cli/work.test.ts',
  ])
})

it("an import of the package's name counts as one of its entry point", () => {
  expect(runtimeImportsOf('tests/golden/stores.mjs')).toContain('src/api/testing/engines.ts')
})
