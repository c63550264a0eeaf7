/**
 * The links and file names in the documentation lead somewhere.
 */
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { expect, it } from 'vitest'
import { pages, root } from './samples.ts'

it('links lead to files that exist', () => {
  const more = ['CHANGELOG.md', 'docs/architecture.md', 'docs/roadmap.md', 'docs/raft.md']
  const broken = [...pages(), ...more].flatMap((page) => {
    const links = readFileSync(join(root, page), 'utf8').matchAll(
      /\]\((?!https?:)([^)#\s]+)[^)]*\)/g,
    )
    return [...links]
      .map(([, link = '']) => link)
      .filter((link) => !existsSync(join(root, dirname(page), link)))
      .map((link) => `${page}: ${link}`)
  })
  expect(broken).toEqual([])
})

it('source files that the pages name exist', () => {
  const files = ['src', 'tests', 'examples'].flatMap((folder) =>
    readdirSync(join(root, folder), { recursive: true }).map((path) => `/${folder}/${path}`),
  )
  const missing = [...pages(), 'docs/architecture.md'].flatMap((page) =>
    [...readFileSync(join(root, page), 'utf8').matchAll(/`[./]*([\w./-]+\.tsx?)`/g)]
      .filter(([, name]) => !files.some((path) => path.endsWith(`/${name}`)))
      .map(([, name]) => `${page}: ${name}`),
  )
  expect(missing).toEqual([])
})
