/**
 * The examples that ship in the package. An example is a `.mjs` file that begins with a comment of one line, which is its
 * description. In a folder that has a `main.mjs`, only that file is one, and it has the folder's name.
 */
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { editDistance } from '../../../core/errors/suggestion.ts'

export interface Example {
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
export function suggestNames(input: string, examples: readonly Example[]): readonly string[] {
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
