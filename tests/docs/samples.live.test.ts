/**
 * The code blocks of the documentation compile against the built package. Whole programs also run, end by themselves, and
 * print what they say. One that reads `DATABASE_URL` or `REDIS_URL` gets a server of its own.
 */
import { execFile } from 'node:child_process'
import { mkdirSync, mkdtempSync, readdirSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { promisify } from 'node:util'
import ts from 'typescript'
import { afterAll, expect, it } from 'vitest'
import { engineAvailable, postgresServer, redisServer } from '../../src/api/testing/engines.ts'
import { freePort } from '../../src/testing/engines/ports.ts'
import { examples, root, samples, shown } from './samples.ts'
import { typeErrors } from './types-of-samples.ts'

const folder = mkdtempSync(join(tmpdir(), 'holdfast-samples-'))
mkdirSync(join(folder, 'node_modules'))
symlinkSync(root, join(folder, 'node_modules/holdfast'))
for (const name of readdirSync(join(root, 'node_modules'))) {
  symlinkSync(join(root, 'node_modules', name), join(folder, 'node_modules', name))
}
afterAll(() => rmSync(folder, { recursive: true }))

const blocks = samples().filter(({ language, testedBy }) => /^(js|ts)$/.test(language) && !testedBy)

it('the blocks and the examples in doc comments compile', () => {
  expect(typeErrors([...blocks, ...examples()])).toEqual([])
})

const servers = [
  ['DATABASE_URL', 'postgres', postgresServer],
  ['REDIS_URL', 'redis', redisServer],
] as const

it.for(blocks.filter(({ isProgram }) => isProgram))('$place runs', async (sample, test) => {
  const env = { ...process.env }
  for (const [variable, engine, start] of servers) {
    if (!sample.code.includes(`env.${variable}`)) continue
    const { available, reason } = engineAvailable(engine)
    test.skip(!available, reason)
    const server = await start()
    test.onTestFinished(() => server.stop())
    env[variable] = server.url
  }
  const cwd = mkdtempSync(join(folder, 'program-'))
  // Some programs stop on a timer, which a busy machine can miss.
  let code = sample.code.replace(/(?<=^setTimeout\(\(\) => node\.stop\(\), )[\d_]+/m, '5_000')
  // The ports that a reader would use may be taken here.
  for (const port of new Set(code.match(/\b808\d\b/g))) {
    code = code.replace(new RegExp(`\\b${port}\\b`, 'g'), String(await freePort()))
  }
  const target = ts.ScriptTarget.ES2022
  const compilerOptions = {
    target,
    module: ts.ModuleKind.ESNext,
    verbatimModuleSyntax: true,
    experimentalDecorators: true,
  }
  writeFileSync(join(cwd, 'program.mjs'), ts.transpileModule(code, { compilerOptions }).outputText)
  const options = { cwd, env, timeout: 60_000, killSignal: 'SIGKILL' } as const
  const { stdout, stderr } = await promisify(execFile)(process.execPath, ['program.mjs'], options)
  expect(stdout.split('\n'), stderr).toEqual(expect.arrayContaining([...shown(sample)]))
  expect(stderr).not.toMatch(/an option is ignored|a value loses data/)
})
