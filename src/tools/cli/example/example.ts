/**
 * `holdfast example`: runs an example where it is installed, in a child process whose files go to a temporary folder.
 */

import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { chmod, mkdtemp, rm } from 'node:fs/promises'
import { constants, tmpdir } from 'node:os'
import { join } from 'node:path'
import process from 'node:process'
import { pathToFileURL } from 'node:url'
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import { editDistance } from '../../../core/errors/suggestion.ts'
import { shownValue } from '../../../core/options/arguments.ts'
import { requirePackageFile } from '../../../core/runtime/nodejs/package-files/location.ts'
import { stopRequested } from '../stop-request.ts'

const starters = ['jobs', 'workflow', 'schedule', 'queue', 'cache', 'limiter', 'lock', 'dashboard']

const examplesFolder = (): string => requirePackageFile('../examples', 'holdfast example')

export function listExamples(): number {
  const folder = examplesFolder()
  const examples = findExamples(folder)
  const width = Math.max(...examples.map(({ name }) => name.length))
  const list = (group: readonly Example[]): string =>
    group.map(({ name, about }) => `${name.padEnd(width)}  ${about}\n`).join('')
  const first = starters.flatMap((starter) => examples.filter(({ name }) => name === starter))
  const others = examples.filter((example) => !first.includes(example))
  // The list is longer than a terminal, so its end is what the user sees.
  process.stdout.write(
    `${list(others)}\nStart with these:\n${list(first)}\nRun one with: npx holdfast example NAME\nThe sources are in ${folder}\n`,
  )
  return 0
}

/** @returns the exit code of the example. @throws {InvalidArgumentError} there is no such example. */
export async function runExample(name: string, args: readonly string[]): Promise<number> {
  const folder = examplesFolder()
  const examples = findExamples(folder)
  const example = examples.find((entry) => entry.name === name || entry.file === name)
  if (example === undefined) {
    throw new InvalidArgumentError(
      `there is no example ${shownValue(name)}; the nearest are ${suggestNames(name, examples).join(', ')}; "holdfast example" lists all`,
    )
  }
  const source = join(folder, example.file)
  process.stdout.write(`${example.about}\nSource: ${source}\n\n`)
  const preload = pathToFileURL(join(folder, 'missing-package.mjs')).href
  return runInTemporaryFolder(['--import', preload, source, ...args])
}

async function runInTemporaryFolder(args: readonly string[]): Promise<number> {
  const stopping = stopRequested()
  const cwd = await mkdtemp(join(tmpdir(), 'holdfast-'))
  try {
    // Under root, a database server that an example starts runs as another user.
    await chmod(cwd, 0o711)
    const env = { ...process.env, TMPDIR: cwd, TEMP: cwd, TMP: cwd }
    const child = spawn(process.execPath, args, { cwd, env, stdio: 'inherit' })
    void stopping.then(() => child.kill())
    const [code, signal] = (await once(child, 'exit')) as [number | null, NodeJS.Signals]
    return code ?? 128 + constants.signals[signal]
  } finally {
    await rm(cwd, { recursive: true, force: true, maxRetries: 5 })
  }
}

// The examples that ship in the package. An example is a `.mjs` file that begins with a comment of one line, which is its
// description. In a folder that has a `main.mjs`, only that file is one, and it has the folder's name.

interface Example {
  readonly name: string
  /** Relative to the folder of the examples. */
  readonly file: string
  readonly about: string
}

/** `holdfast demo` runs the shop, and the examples of web frameworks are servers. */
const unlisted = ['shop', 'frameworks']
const suggestionsMax = 3

export function findExamples(folder: string): readonly Example[] {
  const files = readdirSync(folder, { withFileTypes: true }).flatMap((entry) => {
    if (!entry.isDirectory()) return [entry.name]
    if (unlisted.includes(entry.name)) return []
    if (existsSync(join(folder, entry.name, 'main.mjs'))) return [`${entry.name}/main.mjs`]
    return readdirSync(join(folder, entry.name)).map((name) => `${entry.name}/${name}`)
  })
  return files
    .filter((file) => file.endsWith('.mjs'))
    .flatMap((file) => {
      const about = /^\/\*\* (.+) \*\//.exec(readFileSync(join(folder, file), 'utf8'))?.[1]
      return about === undefined ? [] : [{ name: file.replace(/(\/main)?\.mjs$/, ''), file, about }]
    })
    .sort((a, b) => (a.name < b.name ? -1 : 1))
}

/** First the names that contain the text, then the descriptions that do, then the names with the fewest typing errors. */
function suggestNames(input: string, examples: readonly Example[]): readonly string[] {
  const text = input.slice(0, 40).toLowerCase()
  const rank = ({ name, about }: Example): number => {
    if (name.startsWith(text) || text.startsWith(name)) return -3
    if (name.includes(text)) return -2
    return about.toLowerCase().includes(text) ? -1 : editDistance(text, name)
  }
  return examples
    .toSorted((a, b) => rank(a) - rank(b))
    .slice(0, suggestionsMax)
    .map(({ name }) => name)
}
