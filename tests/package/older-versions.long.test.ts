/**
 * The oldest versions that the package claims to work with, and the Node versions that it refuses.
 */
import { join } from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { installedPackage, root } from './installed-package.ts'
import { expectNestTestPasses, nestPackages } from './nest-project.ts'
import { tools } from './toolchains.ts'

it.each(['9.4.3', '10.4.22', '11.2.14'])('installs and runs with NestJS %s', (version) => {
  const app = installedPackage(...nestPackages(version))
  try {
    expectNestTestPasses(app)
  } finally {
    app.remove()
  }
})

it('the command and npm start refuse Node 20 before it meets code that it cannot load', () => {
  const app = installedPackage()
  onTestFinished(app.remove)
  for (const program of ['node_modules/.bin/holdfast', join(root, 'scripts/start.mjs')]) {
    expect(app.run(program, { node: tools.node('20.18.3'), args: ['--help'] })).toEqual({
      status: 1,
      stdout: '',
      stderr: 'Holdfast needs Node 26 or newer; this is 20.18.3\n',
    })
  }
})
