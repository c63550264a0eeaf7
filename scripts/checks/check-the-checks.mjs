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
    `${opening}import { lock } from '../coordination/lock/held-lock.ts'\nvoid lock\n`,
    'ports may not import coordination',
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
    `${opening}import { HoldfastError } from '../errors.ts'\nvoid HoldfastError\n`,
    'verification may not import errors',
  ],
  [
    'check-layers.mjs',
    'examples/planted.ts',
    `${opening}import { lock } from '../src/coordination/lock/held-lock.ts'\nvoid lock\n`,
    'as a user would',
  ],
  [
    'check-layers.mjs',
    'src/testing/simulator/planted.ts',
    `${opening}import { lock } from '../../coordination/lock/held-lock.ts'\nvoid lock\n`,
    'testing/simulator may not import coordination',
  ],
  [
    'check-layers.mjs',
    'src/features/messaging/planted.ts',
    `${opening}import { explore } from '../testing/simulator/exploration/explore.ts'\nvoid explore\n`,
    'tests may import testing/simulator',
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
]

const fullFolder = 'src/core/primitives/planted'
const faults = [
  ...plants.map(([script, name, content, expected], index) => {
    const file = name.replace('planted', `planted-${index}`)
    return { script, subject: file, files: [file], content, expected }
  }),
  {
    script: 'check-layers.mjs',
    subject: fullFolder,
    files: Array.from({ length: 16 }, (_, index) => `${fullFolder}/${index}.ts`),
    content: opening,
    expected: '16 files',
  },
]

/** Runs a check once, on all its faults. */
function missedBy(script) {
  const own = faults.filter((fault) => fault.script === script)
  const created = []
  try {
    for (const { files, content } of own) {
      for (const path of files.map((file) => join(root, file))) {
        created.push(mkdirSync(dirname(path), { recursive: true }) ?? path)
        writeFileSync(path, content)
      }
    }
    const { status, stderr } = spawnSync(
      process.execPath,
      [join(root, 'scripts/checks', script), ...own.flatMap(({ files }) => files)],
      { encoding: 'utf8' },
    )
    const isReported = ({ subject, expected }) =>
      stderr.split('\n').some((line) => line.startsWith(`${subject}:`) && line.includes(expected))
    return own.filter((fault) => status === 0 || !isReported(fault))
  } finally {
    for (const path of created) rmSync(path, { recursive: true, force: true })
  }
}

const missed = [...new Set(faults.map(({ script }) => script))].flatMap(missedBy)
for (const { script, subject, expected } of missed) {
  console.error(`${script} missed the fault in ${subject}: expected "${expected}"`)
}
console.log(`negative controls: ${faults.length - missed.length} of ${faults.length} found`)
process.exitCode = missed.length === 0 ? 0 : 1
