/**
 * The published types against those of the ORMs: `types/transactions.ts`, and the blocks of the guide that need Prisma.
 */
import { spawnSync } from 'node:child_process'
import { mkdirSync, writeFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import process from 'node:process'
import { expect, test } from 'vitest'
import { samples } from '../docs/samples.ts'
import { folder, installOrms } from './install.mjs'

const given = `declare global {
  const node: import('holdfast').HoldfastNode
  const prisma: import('../../previous/node_modules/.prisma-clients/postgres/index.js').PrismaClient
}
export {}`

test('the transactions of the ORMs are accepted without casts', async () => {
  await installOrms('postgres')
  const blocks = samples().filter(({ testedBy }) => testedBy === 'tests/orms/types.long.test.ts')
  expect(blocks.length).toBeGreaterThan(0)
  const guide = join(folder, 'build', 'guide')
  mkdirSync(guide, { recursive: true })
  for (const [index, code] of [given, ...blocks.map((block) => block.code)].entries()) {
    writeFileSync(join(guide, `${index}.ts`), code)
  }
  const tsc = createRequire(import.meta.url).resolve('typescript/bin/tsc')
  const { stdout, status } = spawnSync(process.execPath, [tsc, '-p', join(folder, 'types')], {
    encoding: 'utf8',
  })
  expect({ stdout, status }).toEqual({ stdout: '', status: 0 })
}, 600_000)
