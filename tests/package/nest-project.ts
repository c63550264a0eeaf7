/**
 * A NestJS application with ts-jest, for the tests of package managers and peer versions.
 */
import { join } from 'node:path'
import { expect } from 'vitest'
import { type Project, root } from './installed-package.ts'
import { expectJestPasses, pinned, programText, tools } from './toolchains.ts'

export const nestPackages = (version?: string): string[] => [
  ...['common', 'core', 'platform-express'].map((name) =>
    version === undefined ? pinned(`@nestjs/${name}`) : `@nestjs/${name}@${version}`,
  ),
  version?.startsWith('9.') ? 'reflect-metadata@0.1.14' : pinned('reflect-metadata'),
  pinned('rxjs'),
]

export function expectNestTestPasses(app: Project, nodeFlags: string[] = []): void {
  const compilerOptions = {
    module: 'commonjs',
    target: 'es2022',
    strict: true,
    skipLibCheck: true,
    experimentalDecorators: true,
    emitDecoratorMetadata: true,
    types: ['node'],
    typeRoots: [join(root, 'node_modules/@types')],
  }
  app.write({
    'tsconfig.json': JSON.stringify({ compilerOptions }),
    'jest.config.json': JSON.stringify({ transform: { '\\.ts$': join(tools.jest(), 'ts-jest') } }),
    'orders.spec.ts': `${programText('orders.spec.ts')}
      declare const test: (name: string, run: () => Promise<void>, timeoutMs: number) => void
      declare const expect: (actual: unknown) => { toBe(expected: unknown): void }`,
  })
  expect(expectJestPasses(app, ['orders.spec.ts'], nodeFlags)).toMatch(/Tests: +1 passed/)
}
