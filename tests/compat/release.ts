/**
 * The sources of release 0.1, from the history, in a folder where `holdfast` is the current build.
 */
import { execFile, execFileSync, spawnSync } from 'node:child_process'
import {
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { transformSync } from 'rolldown/utils'

const commit = '13bd87c9ed7fd67a71dc6b4bb4858529794518bd'
export const root: string = fileURLToPath(new URL('../..', import.meta.url))
export const command: string = join(root, 'dist/cli/main.js')

export const hasHistory: boolean =
  spawnSync('git', ['cat-file', '-e', commit], { cwd: root }).status === 0

export function fileOfRelease(path: string): string {
  return execFileSync('git', ['show', `${commit}:${path}`], { cwd: root, encoding: 'utf8' })
}

/** The JavaScript and TypeScript samples of a page, in order. */
export function samplesOf(page: string): string[] {
  return [...fileOfRelease(page).matchAll(/^```[jt]s\n(.*?)^```/gms)].map(([, code = '']) => code)
}

/** Writes `x.ts`, and `x.js` beside it. */
export function writeCompiled(path: string, source: string): void {
  const typescript = { onlyRemoveTypeImports: true, rewriteImportExtensions: 'rewrite' } as const
  writeFileSync(path, source)
  const { code } = transformSync(path, source, { target: 'node20', tsconfig: false, typescript })
  writeFileSync(path.replace(/ts$/, 'js'), code)
}

/** A project with the examples of 0.1. */
export function project(): { readonly folder: string; remove(): void } {
  const folder = mkdtempSync(join(tmpdir(), 'holdfast-0.1-'))
  const archive = execFileSync('git', ['archive', commit, 'examples'], { cwd: root })
  execFileSync('tar', ['-x', '-C', folder], { input: archive })
  writeFileSync(join(folder, 'package.json'), '{ "type": "module" }')
  mkdirSync(join(folder, 'node_modules'))
  symlinkSync(root, join(folder, 'node_modules/holdfast'))
  for (const name of ['zod', '@types']) {
    symlinkSync(join(root, 'node_modules', name), join(folder, 'node_modules', name))
  }
  for (const file of readdirSync(join(folder, 'examples'), { recursive: true, encoding: 'utf8' })) {
    const path = join(folder, 'examples', file)
    if (file.endsWith('.test.ts')) rmSync(path)
    else if (file.endsWith('.ts')) writeCompiled(path, readFileSync(path, 'utf8'))
  }
  return { folder, remove: () => rmSync(folder, { recursive: true, force: true }) }
}

export interface Ran {
  readonly code: unknown
  readonly stdout: string
  readonly stderr: string
}

export function runNode(cwd: string, args: readonly string[], env: object = {}): Promise<Ran> {
  const options = { cwd, env: { ...process.env, ...env }, timeout: 200_000 }
  return new Promise((resolve) => {
    execFile(process.execPath, args, options, (error, stdout, stderr) =>
      resolve({ code: error === null ? 0 : (error.code ?? error.signal), stdout, stderr }),
    )
  })
}
