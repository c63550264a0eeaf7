/**
 * The tarball installed by pnpm with `hoist: false`, where a package sees only what it declares.
 */
import { createRequire } from 'node:module'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { emptyProject, packedPackage } from './installed-package.ts'
import { expectNestTestPasses, nestPackages } from './nest-project.ts'
import { expectTour, pinned, tools, tourFiles } from './toolchains.ts'

const app = emptyProject()

beforeAll(() => {
  app.write({ ...tourFiles, 'pnpm-workspace.yaml': 'hoist: false\nupdateNotifier: false\n' })
  const args = ['--prefer-offline', packedPackage(), pinned('csv-parse'), ...nestPackages()]
  const { status, stdout, stderr } = app.run('add', { node: tools.pnpm(), args })
  expect(status, stdout + stderr).toBe(0)
}, 240_000)

afterAll(app.remove)

it('runs the tour', () => {
  expectTour(app.run('tour.mjs'))
})

it('runs the test of a NestJS application under ts-jest', () => {
  // NestJS 12 ships only ES modules.
  expectNestTestPasses(app, ['--experimental-vm-modules'])
})

it("loads an optional peer from the application's packages, in both builds and in a bundle", async () => {
  app.write({
    'orders.csv': 'sku\ntea\ntea\n',
    'csv.cjs': `
      const { holdfast } = require('holdfast')
      const { csv, mapReduce } = require('holdfast/compute')
      const node = holdfast({ namespace: 'csv', observe: [] })
      const count = mapReduce(node, 'count', { map: ({ sku }) => [[sku, 1]], reduce: (_, ones) => [...ones].length })
      node.start().then(async () => {
        for await (const [sku, total] of await count.run(csv('orders.csv'))) console.log(sku, total)
        await node.stop()
      })`,
  })
  const counted = { status: 0, stdout: 'tea 2\n', stderr: '' }
  expect(app.run('csv.cjs')).toEqual(counted)
  expect(app.run('csv.cjs', { flags: ['--no-require-module'] })).toEqual(counted)
  await createRequire(import.meta.url)(tools.esbuild()).build({
    absWorkingDir: app.folder,
    entryPoints: ['csv.cjs'],
    outfile: 'bundle.cjs',
    bundle: true,
    platform: 'node',
  })
  expect(app.run('bundle.cjs')).toEqual(counted)
})
