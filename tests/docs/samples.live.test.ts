/**
 * The code blocks of README.md, the guides and the READMEs of `src`: all use the public names as they may be used, and
 * whole programs run, end by themselves, and print what they say.
 */
import { spawnSync } from 'node:child_process'
import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import ts from 'typescript'
import { afterAll, expect, it } from 'vitest'
import { root, samples, shown } from './samples.ts'
import { typeErrors } from './types-of-samples.ts'

const folder = mkdtempSync(join(tmpdir(), 'holdfast-samples-'))
mkdirSync(join(folder, 'node_modules'))
for (const [name, target] of [
  ['holdfast', root],
  ['prom-client', join(root, 'node_modules/prom-client')],
  ['hono', join(root, 'node_modules/hono')],
  ['kysely', join(root, 'node_modules/kysely')],
  ['jose', join(root, 'node_modules/jose')],
  ['@opentelemetry', join(root, 'node_modules/@opentelemetry')],
  ['@photostructure', join(root, 'node_modules/@photostructure')],
] as const) {
  symlinkSync(target, join(folder, 'node_modules', name))
}
afterAll(() => rmSync(folder, { recursive: true }))

it('type-check', () => {
  expect(typeErrors(samples())).toEqual([])
})

it.each(samples().filter(({ isProgram }) => isProgram))('$place runs', (sample) => {
  const own = mkdtempSync(join(folder, 'program-'))
  const target = ts.ScriptTarget.ES2022
  const compilerOptions = { target, module: ts.ModuleKind.ESNext, verbatimModuleSyntax: true }
  const { outputText } = ts.transpileModule(sample.code, { compilerOptions })
  writeFileSync(join(own, 'program.mjs'), outputText)
  const options = { cwd: own, encoding: 'utf8', timeout: 30_000 } as const
  const { status, stdout, stderr } = spawnSync(process.execPath, ['program.mjs'], options)
  expect(stdout.split('\n'), stderr).toEqual(expect.arrayContaining([...shown(sample)]))
  expect(status, stderr).toBe(0)
})
