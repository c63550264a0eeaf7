import { describe, expect, it, onTestFinished } from 'vitest'
import { engineSuiteWith } from '../../src/api/testing/engines.ts'
import { compile } from '../api/compile.ts'
import { installedPackage } from './installed-package.ts'
import { expectReadmeExamples, packagesOfExamples, programsOf } from './readme-examples.ts'

engineSuiteWith(describe)('postgres', "the README's examples", () => {
  it('run from a tarball', async () => {
    const app = installedPackage(...packagesOfExamples)
    onTestFinished(app.remove)
    await expectReadmeExamples(app)
  })
})

it('the Chinese README has the same examples after the first', () => {
  const [english, chinese] = ['README.md', 'README.zh-CN.md'].map((page) =>
    programsOf(page)
      .slice(1)
      .map(({ code }) => code),
  )
  expect(english).toHaveLength(1)
  expect(chinese).toEqual(english)
})

it('the examples of both READMEs and the tour compile as strict TypeScript', {
  timeout: 300_000,
}, () => {
  const pages = ['README.md', 'README.zh-CN.md', 'docs/tour.md']
  const programs = pages.flatMap(programsOf).map(({ code }) => code)
  expect(compile(programs)).toEqual(Array(6).fill(''))
})
