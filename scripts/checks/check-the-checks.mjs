/**
 * A check that cannot fail checks nothing: each rule is broken on purpose in a file of its own, and the
 * check must name it. The files are removed again, whatever happens.
 */
import { spawnSync } from 'node:child_process'
import { mkdirSync, rmSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import process from 'node:process'
import { root } from '../sources.mjs'

const opening = '/** A planted fault. */\n'
const long = (lines) => Array.from({ length: lines }, (_, index) => `  void ${index}`).join('\n')

const plants = [
  ['check-layers.mjs', 'src/core/ports/planted.test.ts', opening, 'move it to tests/core/ports'],
  [
    'check-layers.mjs',
    'src/core/ports/planted.ts',
    `${opening}import { lock } from '../../features/coordination/lock/held-lock.ts'\nvoid lock\n`,
    'core may not import features',
  ],
  [
    'check-layers.mjs',
    'src/core/primitives/planted.ts',
    `${opening}import { readFileSync } from 'node:fs'\nvoid readFileSync\n`,
    'node:fs is reached through Runtime',
  ],
  [
    'check-layers.mjs',
    'src/drivers/redis/planted.ts',
    `${opening}import { embedded } from '../sqlite/embedded.ts'\nvoid embedded\n`,
    'may not import driver sqlite',
  ],
  [
    'check-layers.mjs',
    'src/testing/verification/planted.ts',
    `${opening}import { HoldfastError } from '../../core/errors/errors.ts'\nvoid HoldfastError\n`,
    'src/testing/verification/ may import nothing',
  ],
  [
    'check-layers.mjs',
    'examples/planted.ts',
    `${opening}import { lock } from '../src/features/coordination/lock/held-lock.ts'\nvoid lock\n`,
    'as a user would',
  ],
  [
    'check-layers.mjs',
    'src/testing/simulator/planted.ts',
    `${opening}import { lock } from '../../features/coordination/lock/held-lock.ts'\nvoid lock\n`,
    'src/testing/simulator/ may import',
  ],
  [
    'check-layers.mjs',
    'src/features/messaging/planted.ts',
    `${opening}import { explore } from '../../testing/simulator/exploration/explore.ts'\nvoid explore\n`,
    'tests may import src/testing',
  ],
  [
    'check-layers.mjs',
    'src/tools/cli/planted.ts',
    `${opening}export { job } from '../../api/jobs.ts'\n`,
    'not an entry point',
  ],
  ['check-layers.mjs', 'src/api/planted.ts', 'export const own = 1\n', 'only re-exports'],
  [
    'check-layers.mjs',
    'src/features/logs/planted.ts',
    `${opening}export { searchIndex } from '../search/search-index.ts'\n`,
    'which depends on logs',
  ],
  [
    'check-layers.mjs',
    'src/features/search/planted.ts',
    `${opening}export { logs } from '../logs/logs.ts'\n`,
    'which depends on search',
  ],
  [
    'check-layers.mjs',
    'src/attic/planted.ts',
    `${opening}export const nowhere = 1\n`,
    'no row in scripts/layers.mjs',
  ],
  [
    'check-style.mjs',
    'src/testing/simulator/planted.ts',
    `${opening}export const chance: number = Math.random()\n`,
    'use runtime.random',
  ],
  [
    'check-style.mjs',
    'src/core/primitives/planted.ts',
    `${opening}export const now: number = Date.now()\n`,
    'use runtime.clock',
  ],
  [
    'check-style.mjs',
    'src/core/primitives/planted.ts',
    `${opening}export const chance: number = Math.random()\n`,
    'use runtime.random',
  ],
  [
    'check-style.mjs',
    'src/core/protocols/planted.ts',
    `${opening}export async function wait(): Promise<void> {}\n`,
    'a pure, synchronous function',
  ],
  [
    'check-style.mjs',
    'src/core/primitives/planted.ts',
    `${opening}export const lost: any = 1\n`,
    'use a type',
  ],
  [
    'check-style.mjs',
    'src/core/primitives/planted.ts',
    `${opening}export function long(): void {\n${long(80)}\n}\n`,
    'own lines',
  ],
  [
    'check-style.mjs',
    'src/core/primitives/planted.ts',
    `${opening}${long(410)}\n`,
    'split by idea',
  ],
  [
    'check-style.mjs',
    'src/core/primitives/planted.ts',
    'export const bare = 1\n',
    'open the file with its intuition',
  ],
  [
    'check-style.mjs',
    'src/core/primitives/planted.ts',
    `${opening}export const point = { ...{ x: 1, y: 2 }, z: 3 }\n`,
    'not a spread literal',
  ],
  [
    'check-style.mjs',
    'bench/planted.mjs',
    'export const sizes = [...[1, 2], 3]\n',
    'not a spread literal',
  ],
  [
    'check-style.mjs',
    'tests/core/planted.ts',
    "import * as fc from 'fast-check'\nfc.assert(fc.property(fc.nat(), () => false))\n",
    'await this call',
  ],
]

const faults = plants.map(([script, name, content, expected], index) => {
  const file = name.replace('planted', `planted-${index}`)
  return { script, file, content, expected }
})

/** Runs a check once, on all its faults. */
function missedBy(script) {
  const own = faults.filter((fault) => fault.script === script)
  const created = []
  try {
    for (const { file, content } of own) {
      const path = join(root, file)
      created.push(mkdirSync(dirname(path), { recursive: true }) ?? path)
      writeFileSync(path, content)
    }
    const { status, stderr } = spawnSync(
      process.execPath,
      [join(root, 'scripts/checks', script), ...own.map(({ file }) => file)],
      { encoding: 'utf8' },
    )
    const isReported = ({ file, expected }) =>
      stderr.split('\n').some((line) => line.startsWith(`${file}:`) && line.includes(expected))
    return own.filter((fault) => status === 0 || !isReported(fault))
  } finally {
    for (const path of created) rmSync(path, { recursive: true, force: true })
  }
}

const missed = [...new Set(faults.map(({ script }) => script))].flatMap(missedBy)
for (const { script, file, expected } of missed) {
  console.error(`${script} missed the fault in ${file}: expected "${expected}"`)
}
console.log(`negative controls: ${faults.length - missed.length} of ${faults.length} found`)
process.exitCode = missed.length === 0 ? 0 : 1
