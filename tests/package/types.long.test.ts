/**
 * The types of every export of the packed package, under each of TypeScript's module resolutions.
 */
import { spawnSync } from 'node:child_process'
import { join } from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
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
