/**
 * Installs the ORMs of this folder on demand: they are too large for the root package.
 */
import { execFile } from 'node:child_process'
import { hash } from 'node:crypto'
import { existsSync, mkdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import process from 'node:process'
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'

export const folder = fileURLToPath(new URL('.', import.meta.url))
const modules = join(folder, 'node_modules')
const previousModules = join(folder, 'previous', 'node_modules')
const sets = ['.', 'previous']
const lockDigests = () =>
  sets.map((set) => hash('sha256', readFileSync(join(folder, set, 'package-lock.json')))).join()
const cleanInstall = ['ci', '--ignore-scripts', '--no-audit', '--no-fund', '--prefer-offline']

const run = (command, values, env, cwd = folder) =>
  promisify(execFile)(command, values, { cwd, env: { ...process.env, ...env } })

/** Test files run in parallel, so one does the step while the others wait. */
async function once(step, version, work) {
  const stamp = join(modules, `.holdfast-${step}`)
  const isDone = () => existsSync(stamp) && readFileSync(stamp, 'utf8') === version
  const lock = join(folder, 'build', 'lock')
  mkdirSync(dirname(lock), { recursive: true })
  while (!isDone()) {
    try {
      mkdirSync(lock)
    } catch {
      const ageMs = Date.now() - (statSync(lock, { throwIfNoEntry: false })?.mtimeMs ?? Date.now())
      if (ageMs > 600_000) rmSync(lock, { recursive: true, force: true })
      await sleep(200)
      continue
    }
    try {
      if (!isDone()) await work()
      writeFileSync(stamp, version)
    } finally {
      rmSync(lock, { recursive: true, force: true })
    }
  }
}

const providers = { postgres: 'postgresql', mysql: 'mysql', sqlite: 'sqlite' }

/** In `previous`, where the generated client finds the runtime of Prisma 7. */
export const prismaClientPath = (name) => join(previousModules, '.prisma-clients', name)

/** What `previous` lacks is resolved in this folder, and what this folder lacks in the root package. */
async function installPackages() {
  await once('install', lockDigests(), async () => {
    for (const set of sets) await run('npm', cleanInstall, {}, join(folder, set))
  })
}

/** @param {'postgres' | 'mysql' | 'sqlite'} dialect */
export async function installOrms(dialect) {
  await installPackages()
  if (dialect === 'sqlite') await once('sqlite', process.versions.modules, buildSqlite)
  await generatePrismaClient(dialect, dialect, itemModel)
}

const itemModel = `model Item {
  id    String @id
  units Int
  @@map("items")
}
`

/** Writes the client to `prismaClientPath(name)`. */
export async function generatePrismaClient(name, dialect, models) {
  await installPackages()
  const schema = `generator client {
  provider = "prisma-client-js"
  output   = ${JSON.stringify(prismaClientPath(name))}
}
datasource db {
  provider = "${providers[dialect]}"
}
${models}`
  await once(`prisma-${name}`, schema, () => {
    // Prisma looks for its client package from the folder of the schema.
    const path = join(previousModules, `.${name}.prisma`)
    writeFileSync(path, schema)
    // `generate` does not run the schema engine, but would download it.
    const env = { PRISMA_SCHEMA_ENGINE_BINARY: process.execPath, CHECKPOINT_DISABLE: '1' }
    const cli = join(previousModules, 'prisma/build/index.js')
    return run(process.execPath, [cli, 'generate', '--schema', path], env, dirname(previousModules))
  })
}

/**
 * From source, with the headers of this Node, so that nothing is downloaded. `previous` overrides node-gyp, because the
 * version that sqlite3 5 asks for needs Python's removed `distutils`.
 */
async function buildSqlite() {
  const env = {
    npm_config_nodedir: dirname(dirname(process.execPath)),
    npm_config_build_from_source: 'true',
    CFLAGS: '-O0',
    CXXFLAGS: '-O0',
  }
  // better-sqlite3 has its binaries in the package from version 13.
  await run('npm', ['rebuild', 'sqlite3'], env)
  await run('npm', ['rebuild', 'better-sqlite3', 'sqlite3'], env, dirname(previousModules))
}
