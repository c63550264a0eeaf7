/**
 * The types of every export of the packed package, under each of TypeScript's module resolutions.
 */
import { spawnSync } from 'node:child_process'
import { join } from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { publicApi } from '../../scripts/checks/public-api.mjs'
import { installedPackage, root } from './installed-package.ts'

it('types resolve for every export (attw)', { timeout: 900_000 }, () => {
  const installed = installedPackage()
  onTestFinished(() => installed.remove())
  const attw = join(root, 'node_modules/.bin/attw')
  const { status, stdout, stderr } = spawnSync(attw, [installed.tarball, '--format', 'ascii'], {
    encoding: 'utf8',
  })
  expect(status, `${stdout}${stderr}`).toBe(0)
})

function exportsOf(folder: string): string[] {
  const { entries, checker } = publicApi(folder)
  const textOf = (parts = []) => parts.map(({ text }) => text).join('')
  return entries
    .flatMap(({ path, exported }) =>
      exported.map(({ name, symbol, isValue }) => {
        const tags = symbol.getJsDocTags().map((tag) => `@${tag.name} ${textOf(tag.text)}`)
        return [path, name, isValue, textOf(symbol.getDocumentationComment(checker)), ...tags].join(
          ' ',
        )
      }),
    )
    .sort()
}

it('bundling the declarations keeps every export and its doc comment', { timeout: 300_000 }, () => {
  const installed = installedPackage()
  onTestFinished(() => installed.remove())
  expect(exportsOf(join(installed.folder, 'node_modules/holdfast'))).toEqual(exportsOf(root))
})
