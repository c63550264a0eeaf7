/**
 * The page of classic questions is complete and the same in both languages, and the index of the examples is current.
 * `tests/package/questions.long.test.ts` runs the commands.
 */
import { join } from 'node:path'
import { expect, it } from 'vitest'
import { findExamples } from '../../src/tools/cli/example/example.ts'
import { labPages } from '../../src/tools/cli/lab/command-line.ts'
import { experiments } from '../../src/tools/lab/experiments/catalogue.ts'
import { questionsOf } from './questions.ts'
import { read, root } from './samples.ts'

const [english, chinese] = ['docs/questions.md', 'docs/questions.zh-CN.md']

it('each of the 25 questions has a guide and a command', () => {
  const questions = questionsOf(english)
  expect(questions).toHaveLength(25)
  for (const { title, links, commands } of questions) {
    expect(links, title).not.toEqual([])
    expect(commands, title).not.toEqual([])
    for (const line of commands) expect(line).toMatch(/^npx holdfast (demo|(example|lab) \S+)$/)
  }
})

it('both languages have the same links and commands for each question', () => {
  const untitled = (page: string) => questionsOf(page).map(({ title: _title, ...rest }) => rest)
  expect(untitled(chinese)).toEqual(untitled(english))
})

it.each([english, chinese])('%s begins with a link to each question', (page) => {
  const listed = [...read(page).matchAll(/^\d+\. \[(.+?)\]\(#/gm)].map(([, title]) => title)
  expect(listed).toEqual(questionsOf(page).map(({ title }) => title))
})

it('examples/README.md lists what `holdfast example` does; after a change run this file with -u', async () => {
  const [introduction] = read('examples/README.md').split(/^(?=\| name )/m)
  const rows = findExamples(join(root, 'examples')).map(
    ({ name, file, about }) => `| [${name}](${file}) | ${about} |\n`,
  )
  await expect(
    `${introduction}| name | what it shows |\n| --- | --- |\n${rows.join('')}`,
  ).toMatchFileSnapshot('../../examples/README.md')
})

it('`holdfast lab PAGE` knows each page of the Lab', () => {
  expect(labPages.toSorted()).toEqual(experiments.map(({ id }) => id).toSorted())
})
