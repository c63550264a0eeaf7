/**
 * The pinned tools of the smoke tests, and the program that each of them must run.
 */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { expect } from 'vitest'
import { entries } from '../../scripts/build/package/layout.mjs'
import { installedTool, type ProgramEnd, type Project, root } from './installed-package.ts'

const { platform, arch } = process

export const tools = {
  node(version: string): string {
    const name = `node-${platform}-${arch}`
    return join(installedTool(`${name}@${version}`), name, 'bin/node')
  },
  bun(): string {
    const name = `@oven/bun-${platform}-${arch === 'arm64' ? 'aarch64' : arch}`
    return join(installedTool(`${name}@1.5.0`), name, 'bin/bun')
  },
  deno(): string {
    const name = `@deno/${platform}-${arch}${platform === 'linux' ? '-glibc' : ''}`
    return join(installedTool(`${name}@2.9.10`), name, 'deno')
  },
  pnpm(): string {
    const name = `@pnpm/exe.${platform}-${arch}`
    return join(installedTool(`${name}@12.31.0`), name, 'pnpm')
  },
  esbuild: (): string => join(installedTool('esbuild@0.28.2'), 'esbuild'),
  webpack: (): string => join(installedTool('webpack@5.114.6'), 'webpack'),
  /** `node_modules` with Jest, ts-jest and TypeScript 6, whose API ts-jest needs. */
  jest: (): string => installedTool('jest@30.5.2', 'ts-jest@29.4.16', 'typescript@6.0.3'),
  typescript5: (): string => join(installedTool('typescript@5.9.3'), 'typescript/bin/tsc'),
}

export const manifest = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'))

export const importPaths: string[] = Object.keys(manifest.exports)
  .filter((name) => name !== './package.json')
  .map((name) => name.replace(/^\./, 'holdfast'))

/** The URL of an entry point among the single modules of the checkout, which the package does not ship. */
export function singleModule(importPath: string): string {
  const { file } = entries.find(({ subpath }) => subpath === importPath.replace('holdfast', '.'))
  return pathToFileURL(join(root, 'dist', file)).href
}

/**
 * With the flag `--import=./register.mjs`, a program writes the URL of each module that it loads to `loaded.txt`, except
 * those that other packages load for themselves.
 */
export const loadRecorder = {
  'register.mjs': `import { appendFileSync } from 'node:fs'
    import { registerHooks } from 'node:module'
    const seen = new Set()
    registerHooks({
      resolve(specifier, context, next) {
        const resolved = next(specifier, context)
        if (seen.has(resolved.url) || /node_modules.(?!holdfast)/.test(context.parentURL)) return resolved
        seen.add(resolved.url)
        appendFileSync('loaded.txt', resolved.url + '\\n')
        return resolved
      },
    })`,
}

/** Runs Jest in a project, and expects it to pass and to exit. @returns its report. */
export function expectJestPasses(app: Project, args: string[], flags: string[] = []): string {
  const { status, stderr } = app.run(join(tools.jest(), 'jest/bin/jest.js'), {
    flags,
    args: ['--runInBand', '--no-watchman', '--no-cache', ...args],
  })
  expect(status, stderr).toBe(0)
  expect(stderr).not.toMatch(/did not exit|torn down/)
  return stderr
}

/** A module that re-exports every entry point. */
export const everyEntry: string = importPaths
  .map((path, index) => `export * as entry${index} from '${path}'`)
  .join('\n')

export const pinned = (name: string): string => `${name}@${manifest.devDependencies[name]}`

export const programText = (name: string): string =>
  readFileSync(join(root, 'tests/package/programs', name), 'utf8')

/** The tour, with `require` for the paths that `isRequired` selects. */
function tourWith(isRequired: (path: string) => boolean): string {
  return programText('tour.mjs')
    .replace('export async', 'async')
    .replace(/^import (\{.*\}) from '(.*)'$/gm, (line, names, path) =>
      isRequired(path) ? `const ${names} = require('${path}')` : line,
    )
}

const printed = 'tour().then((seen) => console.log(JSON.stringify(seen)))'
const withRequire = `import { createRequire } from 'node:module'
const require = createRequire(import.meta.url)\n`

const expectedTour = {
  lock: 'held',
  message: 'soap',
  saga: 'card declined',
  rpc: 3,
  refusal: true,
  errorClass: true,
  charge: 'receipt',
  cache: 499,
  session: 'ann',
  console: true,
  deadLetter: true,
}

export const tourFiles = {
  'tour.mjs': tourWith(() => false) + printed,
  'tour.cjs': tourWith(() => true) + printed,
  'node-required.mjs': withRequire + tourWith((path) => path === 'holdfast') + printed,
  'node-imported.mjs': withRequire + tourWith((path) => path !== 'holdfast') + printed,
  'tour.test.js': `${tourWith(() => true)}
    test('the tour', async () => expect(await tour()).toEqual(${JSON.stringify(expectedTour)}), 100_000)
    test.each(${JSON.stringify(importPaths)})('%s loads', (path) => {
      expect(() => require(path)).not.toThrow()
    })`,
}

/** The status is 0 only if the process ended by itself after `stop()`. */
export function expectTour({ status, stdout, stderr }: ProgramEnd): void {
  expect(stdout, stderr).toMatch(/^\{.*\}\n$/)
  expect(JSON.parse(stdout)).toEqual(expectedTour)
  expect({ status, stderr }).toEqual({ status: 0, stderr: '' })
}
