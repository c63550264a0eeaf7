/**
 * A test fixture: the package as a user gets it, packed and installed in an empty folder.
 */
import { execFileSync, spawnSync } from 'node:child_process'
import { createHash } from 'node:crypto'
import fs from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'

export const root: string = dirname(dirname(dirname(fileURLToPath(import.meta.url))))

export interface Project {
  readonly folder: string
  write(files: Readonly<Record<string, string>>): void
  /** Runs a program of the folder, with this Node or another runtime. */
  run(program: string, options?: RunOptions): ProgramEnd
  remove(): void
}

export interface InstalledPackage extends Project {
  readonly tarball: string
}

export interface RunOptions {
  readonly node?: string
  /** For the runtime. */
  readonly flags?: readonly string[]
  readonly args?: readonly string[]
  readonly timeoutMs?: number
}

export interface ProgramEnd {
  readonly status: number | null
  readonly stdout: string
  readonly stderr: string
}

/** The environment of a user's shell: without what npm and the test runner have set. */
export const userEnvironment: NodeJS.ProcessEnv = {
  ...Object.fromEntries(
    Object.entries(process.env).filter(
      ([name]) =>
        !/^(VITEST|NODE_ENV$|NODE_PATH$|INIT_CWD$|npm_(command|package_|lifecycle_|config_local_prefix))/.test(
          name,
        ),
    ),
  ),
  NO_COLOR: '1',
  DO_NOT_TRACK: '1',
  DENO_NO_UPDATE_CHECK: '1',
}

export function emptyProject(): Project {
  const folder = fs.mkdtempSync(join(tmpdir(), 'holdfast-package-'))
  fs.writeFileSync(join(folder, 'package.json'), '{ "name": "app", "private": true }')
  return {
    folder,
    write(files) {
      for (const [name, text] of Object.entries(files)) {
        fs.mkdirSync(dirname(join(folder, name)), { recursive: true })
        fs.writeFileSync(join(folder, name), text)
      }
    },
    run(program, { node = process.execPath, flags = [], args = [], timeoutMs = 120_000 } = {}) {
      const { status, stdout, stderr } = spawnSync(node, [...flags, program, ...args], {
        cwd: folder,
        env: userEnvironment,
        encoding: 'utf8',
        timeout: timeoutMs,
        killSignal: 'SIGKILL',
      })
      return { status, stdout, stderr }
    },
    remove: () => fs.rmSync(folder, { recursive: true, force: true }),
  }
}

/** @param others more packages, as `name@version`, or flags of `npm install`. */
export function installedPackage(...others: string[]): InstalledPackage {
  const project = emptyProject()
  const tarball = packedPackage()
  npm(project.folder, 'install', '--no-audit', '--no-fund', '--prefer-offline', tarball, ...others)
  return { ...project, tarball }
}

/** The tarball of what is built. Test files share it: the first one packs, and the others wait. */
export function packedPackage(): string {
  const folder = join(root, 'build/packed')
  const tarball = join(folder, 'holdfast.tgz')
  const modifiedMs = (path: string) => fs.statSync(path, { throwIfNoEntry: false })?.mtimeMs ?? 0
  fs.mkdirSync(folder, { recursive: true })
  exclusively(join(folder, 'lock'), () => {
    execFileSync(process.execPath, [
      join(root, 'scripts/build/build.mjs'),
      '--if-stale',
      '--complete',
    ])
    if (modifiedMs(tarball) > modifiedMs(join(root, 'dist/.built'))) return
    const name = npm(root, 'pack', '--silent', '--ignore-scripts', '--pack-destination', folder)
    fs.renameSync(join(folder, name.trim()), tarball)
  })
  return tarball
}

/** The lock is a symbolic link to its holder's process id, so the lock of a killed run is ignored. */
function exclusively(lock: string, work: () => void): void {
  for (;;) {
    try {
      fs.symlinkSync(String(process.pid), lock)
      break
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'EEXIST') throw error
    }
    try {
      process.kill(Number(fs.readlinkSync(lock)), 0)
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 200)
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === 'ESRCH') fs.rmSync(lock, { force: true })
    }
  }
  try {
    work()
  } finally {
    fs.rmSync(lock)
  }
}

/**
 * Installs a tool outside the repository and outside the project under test, once for each machine.
 * @returns its `node_modules`.
 */
export function installedTool(...packages: string[]): string {
  const key = createHash('sha256').update(packages.join(' ')).digest('hex').slice(0, 12)
  const folder = join(tmpdir(), `holdfast-tool-${key}`)
  exclusively(`${folder}.lock`, () => {
    if (fs.existsSync(folder)) return
    const project = emptyProject()
    npm(project.folder, 'install', '--no-audit', '--no-fund', '--ignore-scripts', ...packages)
    fs.renameSync(project.folder, folder)
  })
  return join(folder, 'node_modules')
}

/** @returns what it prints. @throws it failed. */
export function npm(cwd: string, ...parameters: string[]): string {
  return execFileSync('npm', parameters, {
    cwd,
    env: userEnvironment,
    encoding: 'utf8',
    stdio: 'pipe',
  })
}

/** The modules that a file of `dist/esm` contains, by their paths below `dist`. */
export const modulesIn = (chunk: string | URL): string[] =>
  fs.readFileSync(chunk, 'utf8').match(/(?<=^\/\/ dist\/).*/gm) ?? []

/** The first program of the README, as a reader would paste it. */
export function firstProgram(): string {
  const page = fs.readFileSync(join(root, 'README.md'), 'utf8')
  const [, program] = /```js\n([\s\S]*?)```/.exec(page) ?? []
  if (program === undefined) throw new Error('the README has no first program')
  return program
}
