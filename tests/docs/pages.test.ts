/**
 * The links, file names and commands in the documentation lead somewhere.
 */
import { existsSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { expect, it } from 'vitest'
import { parse as parseYaml } from 'yaml'
import { commands } from '../../src/tools/cli/commands.ts'
import { filesBelow, pages, read, root, samples, withoutComments } from './samples.ts'

const prose = (page: string): string => read(page).replace(/^```[\s\S]*?^```$/gm, '')

/** As GitHub makes them. */
function anchorsOf(page: string): string[] {
  return [...prose(page).matchAll(/^#+ (.*)$/gm)].map(([, title]) =>
    title
      .toLowerCase()
      .replace(/[^\p{L}\p{N} _-]/gu, '')
      .replaceAll(' ', '-'),
  )
}

it('links lead to files and headings that exist', () => {
  const anchors = new Map<string, string[]>()
  const broken = pages().flatMap((page) =>
    [
      ...prose(page)
        .replace(/`[^`\n]*`/g, '')
        .matchAll(/\]\((?!https?:|mailto:)([^)#\s]*)(?:#([^)\s]+))?\)/g),
    ]
      .filter(([, link, anchor]) => {
        const target = link === '' ? page : join(dirname(page), link)
        if (!existsSync(join(root, target))) return true
        if (anchor === undefined || !target.endsWith('.md')) return false
        if (!anchors.has(target)) anchors.set(target, anchorsOf(target))
        return !anchors.get(target).includes(anchor)
      })
      .map(([link]) => `${page}: ${link}`),
  )
  expect(broken).toEqual([])
})

it('source files that the pages name exist', () => {
  const files = ['src', 'tests', 'examples', 'scripts']
    .flatMap(filesBelow)
    .map((path) => `/${path}`)
  // The other pages name the reader's files.
  const internal = pages().filter((page) => /^(src\/|docs\/internals\/)/.test(page))
  const missing = internal.flatMap((page) =>
    [...read(page).matchAll(/`[./]*([\w./-]+\.tsx?)`/g)]
      .filter(([, name]) => !files.some((path) => path.endsWith(`/${name}`)))
      .map(([, name]) => `${page}: ${name}`),
  )
  expect(missing).toEqual([])
})

function wrongIn(line: string): string[] {
  const { scripts } = JSON.parse(read('package.json'))
  const [, script] = /^npm run (?:-\S+ )*([\w:-]+)/.exec(line) ?? []
  if (script !== undefined) return script in scripts ? [] : [`no script ${script}`]
  const [, file] = /\bnode ((?:bench|scripts|examples|tests)\/\S+)/.exec(line) ?? []
  if (file !== undefined) return existsSync(join(root, file)) ? [] : [`no file ${file}`]
  const [, words] = /\bnpx holdfast ([a-z].*?)(?: [#|>&]| -- |$)/.exec(line) ?? []
  if (words === undefined || / --help\b/.test(words)) return []
  const command = commands.findLast(({ name }) => `${words} `.startsWith(`${name} `))
  if (command === undefined) return [`no command ${words}`]
  const flags = [...words.matchAll(/ --([\w-]+)/g)].map(([, flag]) => flag)
  return flags.filter((flag) => !(flag in command.options)).map((flag) => `no flag --${flag}`)
}

it('shell blocks use scripts, files, commands and flags that exist', () => {
  const wrong = samples()
    .filter(({ language, testedBy }) => language === 'sh' && !testedBy)
    .flatMap(({ place, code }) =>
      code
        .replaceAll('\\\n', ' ')
        .split('\n')
        .flatMap(wrongIn)
        .map((problem) => `${place}: ${problem}`),
    )
  expect(wrong).toEqual([])
})

it('every block has a language that a test checks, or is plain text', () => {
  for (const { place, language, code, testedBy } of samples()) {
    if (testedBy !== undefined) expect(existsSync(join(root, testedBy)), place).toBe(true)
    else if (language === 'json') expect(() => JSON.parse(code), place).not.toThrow()
    else if (language === 'yaml') expect(() => parseYaml(code), place).not.toThrow()
    else expect(['js', 'ts', 'sh', 'sql', 'text', ''], place).toContain(language)
  }
})

it('every error code has a section in the reference', () => {
  const sources = filesBelow('src').filter((path) => !/\.test\.|^src\/testing\//.test(path))
  const thrown = /(?:new HoldfastError|super)\(\s*'([a-z-]+)'/g
  const codes = new Set(
    sources.flatMap((path) => [...read(path).matchAll(thrown)].map(([, code]) => code)),
  )
  expect(anchorsOf('docs/reference/errors.md')).toEqual(expect.arrayContaining([...codes]))
  expect(codes).toContain('outcome-unknown')
})

it('the README gives each feature the maturity that the page of limits does', () => {
  const rowsOf = (text: string) => text.split('\n').filter((line) => line.startsWith('| '))
  const namesIn = (cell: string) =>
    cell.replace(/\[(.+?)\]\(.+?\)/g, '$1').match(/[^, ][^,]*[^, ]/g) ?? []
  const levels = rowsOf(read('docs/limits.md'))
  const [, features] = /^## Features$([\s\S]+?)^## /m.exec(read('README.md'))
  const areas = rowsOf(features).slice(2)

  for (const [index, level] of ['Stable', 'Beta'].entries()) {
    const rated = namesIn(levels.find((row) => row.startsWith(`| **${level}**`)).split('|')[3])
    const named = areas.flatMap((row) => namesIn(row.split('|')[index + 2]))
    expect(named).not.toEqual([])
    expect(
      named.filter((name) => !rated.includes(name)),
      level,
    ).toEqual([])
  }
})

it('the Chinese tutorial has the code of the English one, which its test runs', () => {
  const codeOf = (page: string) =>
    samples()
      .filter(({ place }) => place.startsWith(`${page}:`))
      .map(({ code }) => withoutComments(code))
  expect(codeOf('docs/tutorial.zh-CN.md')).toEqual(codeOf('docs/tutorial.md'))
})
