/**
 * The oldest versions that the package claims to work with.
 */
import { expect, it } from 'vitest'
import { installedPackage } from './installed-package.ts'
import { expectNestTestPasses, nestPackages } from './nest-project.ts'
import { expectTour, tools, tourFiles } from './toolchains.ts'

it.each(['9.4.3', '10.4.22'])('installs and runs with NestJS %s', (version) => {
  const app = installedPackage(...nestPackages(version))
  try {
    expectNestTestPasses(app)
  } finally {
    app.remove()
  }
})

it.each(['20.18.3', '22.11.0'])('runs on Node %s, which cannot require an ES module', (version) => {
  const app = installedPackage()
  try {
    app.write({
      ...tourFiles,
      'feature.cjs': 'console.log(process.features.require_module === true)',
    })
    const node = tools.node(version)
    expect(app.run('feature.cjs', { node }).stdout).toBe('false\n')
    for (const file of ['tour.mjs', 'tour.cjs', 'node-required.mjs', 'node-imported.mjs']) {
      expectTour(app.run(file, { node }))
    }
  } finally {
    app.remove()
  }
})
