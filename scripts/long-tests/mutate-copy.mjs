/**
 * A copy of the tree in which one file at a time is broken. Dependencies are linked, not copied; the
 * test runner gets a configuration of its own, which builds nothing.
 */
import { execFileSync } from 'node:child_process'
import {
  cpSync,
  existsSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'

const parts = ['src', 'tests', 'examples', 'scripts', 'package.json', 'tsconfig.json']

export const configName = 'mutants.config.mjs'

/** `resolve` as in vitest.config.ts; time is for a busy machine. */
const config = `
import { fileURLToPath } from 'node:url'
import { sqlFiles } from './scripts/build/sql-files.mjs'
const source = (path) => fileURLToPath(new URL('./src/' + path, import.meta.url))
export default {
  cacheDir: fileURLToPath(new URL('./.cache', import.meta.url)),
  plugins: [sqlFiles()],
  resolve: {
    alias: [
      { find: /^holdfast$/, replacement: source('index.ts') },
      { find: /^holdfast\\/(.+)$/, replacement: source('api/$1.ts') },
    ],
  },
  test: {
    include: ['tests/**/*.test.ts'],
    // Only when asked for by name: they start real servers.
    exclude: ['**/node_modules/**', process.argv.some((word) => word.includes('.live.')) ? '' : '**/*.live.test.ts'],
    testTimeout: 900_000,
    // By default it is in node_modules, which outlives this copy.
    fsModuleCachePath: '.cache/modules',
  },
}
`

const simulatorPath = 'src/testing/simulator/node/simulate.ts'

/** The source of the simulator's entry point, changed to record measurements. It throws if the change no longer applies. */
export function measuredSimulator(folder) {
  const source = readFileSync(join(folder, simulatorPath), 'utf8')
  const [before, after] = source.split(`simulateOn } from '../simulate.ts'`)
  if (after === undefined) throw new Error(`${simulatorPath} no longer imports simulateOn`)
  return `${before}} from '../simulate.ts'\nimport { simulateOn } from '../../../../tests/mutants/measured.ts'${after}`
}

/** How often the mutant's text occurs in its file. Anything but once is stale. */
export function occurrences(folder, { file, from }) {
  const path = join(folder, file)
  return existsSync(path) ? readFileSync(path, 'utf8').split(from).length - 1 : 0
}

/** `head`: the last commit instead of the working tree. */
export function copyOfTree(root, { head }) {
  const folder = mkdtempSync(join(tmpdir(), 'holdfast-mutants-'))
  if (head) {
    const archive = execFileSync('git', ['archive', 'HEAD', ...parts], {
      cwd: root,
      maxBuffer: 2 ** 28,
    })
    execFileSync('tar', ['-x', '-C', folder], { input: archive })
  } else {
    for (const part of parts) cpSync(join(root, part), join(folder, part), { recursive: true })
  }
  writeFileSync(join(folder, simulatorPath), measuredSimulator(folder))
  symlinkSync(join(root, 'node_modules'), join(folder, 'node_modules'))
  writeFileSync(join(folder, configName), config)

  const pathOf = ({ file }) => join(folder, file)
  const textOf = (mutant) => readFileSync(pathOf(mutant), 'utf8')
  return {
    folder,
    /** @returns undoes it. */
    apply(mutant) {
      const sound = textOf(mutant)
      const [before, after] = sound.split(mutant.from)
      writeFileSync(pathOf(mutant), before + mutant.to + after)
      return () => writeFileSync(pathOf(mutant), sound)
    },
    remove: () => rmSync(folder, { recursive: true, force: true }),
  }
}
