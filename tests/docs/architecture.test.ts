/**
 * The architecture page matches the source tree.
 */
import { existsSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import { expect, it } from 'vitest'
import { read, root } from './samples.ts'

const page = read('docs/internals/architecture.md').replace(
  /^## Builds\n[\s\S]*?(?=^## |$(?!\n))/m,
  '',
)
const paths = [...page.matchAll(/`([\w./-]+)`/g)]
  .map(([, text]) => text)
  .filter((text) => /^(src|tests|scripts|examples)\/|\.(ts|mjs)$/.test(text))

it('names only paths that exist, each from the root of the repository', () => {
  expect(paths.filter((path) => !existsSync(join(root, path)))).toEqual([])
})

it.each(['src', 'src/features', 'src/core'])('names every folder of %s', (parent) => {
  const folders = readdirSync(join(root, parent), { withFileTypes: true })
    .filter((entry) => entry.isDirectory())
    .map(({ name }) => `${parent}/${name}`)
  expect(folders.filter((folder) => !paths.includes(folder))).toEqual([])
})

it('names only identifiers that are in the file beside them', () => {
  const pairs = [...page.matchAll(/`(\w+)` in `(src\/[\w./-]+\.ts)`/g)]
  const missing = pairs.filter(([, name, path]) => !new RegExp(`\\b${name}\\b`).test(read(path)))
  expect(pairs.length).toBeGreaterThan(0)
  expect(missing.map(([text]) => text)).toEqual([])
})
