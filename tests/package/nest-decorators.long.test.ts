/** The method decorators in the current NestJS and the one before, on both platforms. */
import { join } from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { installedPackage, root } from './installed-package.ts'
import { nestPackages } from './nest-project.ts'
import { programText } from './toolchains.ts'

const compilerOptions = {
  module: 'nodenext',
  target: 'es2023',
  strict: true,
  skipLibCheck: true,
  experimentalDecorators: true,
  emitDecoratorMetadata: true,
  types: ['node'],
  typeRoots: [join(root, 'node_modules/@types')],
}

// The latest versions that `@nestjs/platform-fastify` has.
it.each(['11.2.12', '12.7.3'])('work in NestJS %s on Express and Fastify', (version) => {
  const app = installedPackage(...nestPackages(version), `@nestjs/platform-fastify@${version}`)
  onTestFinished(app.remove)
  app.write({
    'tsconfig.json': JSON.stringify({ compilerOptions, files: ['decorators.mts'] }),
    'decorators.mts': programText('decorators.mts'),
  })
  const compiled = app.run(join(root, 'node_modules/typescript/bin/tsc'))
  expect(compiled.stdout).toBe('')
  for (const platform of ['express', 'fastify']) {
    const { stdout, stderr } = app.run('decorators.mjs', { args: [platform] })
    expect(stdout, stderr).toBe('passed\n')
  }
})
