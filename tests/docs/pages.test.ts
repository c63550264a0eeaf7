/**
 * The pages of the documentation: their links lead somewhere, and equal option names mean one thing. The guides say the
 * sentence of the table in docs/API.md first, and then what is special.
 */
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { expect, it } from 'vitest'
import { guides, pages, root } from './samples.ts'

interface Row {
  readonly names: readonly string[]
  readonly text: string
}

function optionRows(page: string): readonly Row[] {
  const text = readFileSync(join(root, page), 'utf8')
  const [, table = ''] =
    /^\| option \| (?:its one )?meaning \|\n.*\n((?:\|.*\n)+)/m.exec(text) ?? []
  return [...table.matchAll(/^\| (.+?) \| (.+) \|$/gm)].map(([, names = '', text = '']) => ({
    names: [...names.matchAll(/`(\w+)`/g)].map(([, name = '']) => name),
    text,
  }))
}

/** A row about several options has a part of its sentence for each. */
function sentences({ names, text }: Row): readonly (readonly [string, string])[] {
  const parts = names.length === 1 ? [text] : text.split(/(?<=[.,?]) /)
  const sentence = (part = ''): string => /^.*?[.?,](?= |$)/.exec(part)?.[0] ?? part
  return names.map((name, index) => [
    name,
    names.length === 1 ? sentence(parts[0]) : (parts[index] ?? ''),
  ])
}

it('the guides and the table of the API agree', () => {
  const said = new Map(optionRows('docs/API.md').flatMap(sentences))
  expect(said.size).toBeGreaterThan(30)
  for (const guide of guides()) {
    const rows = optionRows(guide)
    expect(rows.length, guide).toBeGreaterThan(2)
    for (const row of rows) {
      for (const [name, sentence] of sentences(row)) {
        const plain = (text: string): string => text.toLowerCase().replace(/\W+/g, ' ').trim()
        if (!said.has(name)) said.set(name, sentence)
        expect(`${guide} ${name}: ${plain(sentence)}`).toBe(
          `${guide} ${name}: ${plain(said.get(name) ?? '')}`,
        )
      }
    }
  }
})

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
