/**
 * Installs the ORMs of this folder on demand: they are too large for the root package.
 */
import { execFile } from 'node:child_process'
import { createHash } from 'node:crypto'
import { existsSync, mkdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import process from 'node:process'
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'

export const folder = fileURLToPath(new URL('.', import.meta.url))
const modules = join(folder, 'node_modules')
const lockDigestOf = (set) =>
  createHash('sha256')
    .update(readFileSync(join(folder, set, 'package-lock.json')))
    .digest('hex')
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

export const prismaClientPath = (name) => join(modules, '.prisma-clients', name)

const installBase = () => once('install', lockDigestOf('.'), () => run('npm', cleanInstall))

/** Other releases, in a folder below this one. What it lacks is resolved here. @param {'newest' | 'previous'} set */
export async function installSet(set) {
  await installBase()
  await once(set, lockDigestOf(set), () => run('npm', cleanInstall, {}, join(folder, set)))
}

/** @param {'postgres' | 'mysql' | 'sqlite'} dialect */
export async function installOrms(dialect) {
  await installBase()
  // A child under another Node uses only sqlite3 of this folder, whose binary suits every Node.
  if (dialect === 'sqlite' && !process.env.HOLDFAST_SQLITE_BUILT)
    await once('sqlite', process.versions.modules, buildSqlite)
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
  await installBase()
  const schema = `generator client {
  provider = "prisma-client-js"
  output   = ${JSON.stringify(prismaClientPath(name))}
}
datasource db {
  provider = "${providers[dialect]}"
}
${models}`
  await once(`prisma-${name}`, schema, () => {
    const path = join(folder, 'build', `${name}.prisma`)
    writeFileSync(path, schema)
    // `generate` does not run the schema engine, but would download it.
    const env = { PRISMA_SCHEMA_ENGINE_BINARY: process.execPath, CHECKPOINT_DISABLE: '1' }
    const cli = join(modules, 'prisma/build/index.js')
    return run(process.execPath, [cli, 'generate', '--schema', path], env)
  })
}

/** From source, with the headers of this Node, so that nothing is downloaded. */
function buildSqlite() {
  return run('npm', ['rebuild', 'better-sqlite3', 'sqlite3'], {
    npm_config_nodedir: dirname(dirname(process.execPath)),
    npm_config_build_from_source: 'true',
    CFLAGS: '-O0',
    CXXFLAGS: '-O0',
  })
}
