/** Starts the engines, builds releases, and runs `program/` on them. */
import { execFile, execFileSync } from 'node:child_process'
import fs from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import * as kit from 'holdfast/testing/engines'
import mysql from 'mysql2/promise'
import pg from 'pg'
import { commandOf } from './entry-point.mjs'

export const project = fileURLToPath(new URL('../..', import.meta.url))

/** Releases whose API can run `program/`. */
export const releases = {
  0.2: 'cea6a7cf198d3c03145d3a122a5cbb890f6105f8',
  0.3: '008857356b26166ad5092edecde237c333239320',
  0.4: '5cfcd2f7c76731fca1b9c06877f08c091a8718aa',
  0.5: '40f476cec4b056e58fcd9b12499f38e8f1b6a1c0',
  0.6: 'af20c5f04d1669e0a76dfc8f783219dcb1864663',
}

/** These have no dumps. A release's own build writes to a live server. */
export const liveEngines = ['etcd', 'zookeeper', 'rabbitmq', 'nats', 'kafka', 's3', 'opensearch']

/** The commit of the only release that may run beside this one. */
export const previousRelease = Object.values(releases).at(-1)

/** The folder of a commit, built from the repository's history on first use. */
export function builtRelease(commit) {
  const folder = join(tmpdir(), `holdfast-release-${commit.slice(0, 8)}`)
  const isReady = () => fs.existsSync(join(folder, '.ready'))
  if (isReady()) return folder
  // Several tests can build it at once, so each has its own folder until the end.
  const cwd = fs.mkdtempSync(`${folder}-`)
  fs.chmodSync(cwd, 0o755)
  const input = execFileSync('git', ['archive', commit], { cwd: project, maxBuffer: 2 ** 30 })
  execFileSync('tar', ['-x'], { cwd, input })
  execFileSync('npm', ['ci', '--no-audit', '--no-fund'], { cwd })
  execFileSync('npm', ['run', 'build'], { cwd })
  fs.writeFileSync(join(cwd, '.ready'), '')
  if (!isReady()) {
    fs.rmSync(folder, { recursive: true, force: true })
    fs.renameSync(cwd, folder)
  }
  fs.rmSync(cwd, { recursive: true, force: true })
  return folder
}

/**
 * The environment for a process that runs only this build. Searches of 0.6 and earlier fail on SQLite 3.54, so such a release
 * gets the SQLite that it came with. Unlike an argument of `node`, `NODE_OPTIONS` also reaches the release's threads.
 */
export function environmentOf(build) {
  if (!fs.existsSync(join(build, 'node_modules/@photostructure/sqlite'))) return process.env
  const preload = new URL(`packaged-sqlite.mjs?${new URLSearchParams({ build })}`, import.meta.url)
  return { ...process.env, NODE_OPTIONS: `${process.env.NODE_OPTIONS ?? ''} --import=${preload}` }
}

/** A new, empty store. `address` is what `program/` takes. */
export async function newStore(engine) {
  // `program/` has dozens of nodes, each with connections of its own.
  const isSql = ['postgres', 'mariadb', 'mysql'].includes(engine)
  const options = isSql ? { settings: { max_connections: '300' } } : undefined
  const server = await Reflect.get(kit, `${engine}Server`)?.(options)
  const folder = fs.mkdtempSync(join(tmpdir(), 'holdfast-golden-'))
  const address = { url: server?.url, folder }
  async function stop() {
    await server?.stop()
    fs.rmSync(folder, { recursive: true, force: true })
  }
  return { engine, address, stop, [Symbol.asyncDispose]: stop }
}

/** Runs a script in the user's database. @returns the rows of a single query. */
export async function runSql({ engine, address: { url, folder } }, text) {
  if (engine === 'sqlite') {
    const database = new DatabaseSync(join(folder, 'app.db'))
    try {
      return /^select/i.test(text) ? database.prepare(text).all() : database.exec(text)
    } finally {
      database.close()
    }
  }
  if (engine === 'postgres') {
    const client = new pg.Client(url)
    await client.connect()
    return (await client.query(text).finally(() => client.end())).rows
  }
  const connection = await mysql.createConnection({ uri: url, multipleStatements: true })
  return (await connection.query(text).finally(() => connection.end()))[0]
}

/** The user's own tables, which `program/` writes to. */
export const appTables = `
  CREATE TABLE app_order (id VARCHAR(20), user_id INT NOT NULL, PRIMARY KEY (user_id, id));
  CREATE TABLE app_item_0 (id VARCHAR(20), user_id INT NOT NULL, PRIMARY KEY (user_id, id));
  CREATE TABLE app_item_1 (id VARCHAR(20), user_id INT NOT NULL, PRIMARY KEY (user_id, id));
  CREATE TABLE app_region (id VARCHAR(20) PRIMARY KEY);
  CREATE TABLE app_transfer (id VARCHAR(20) /*!80000 , row_id SERIAL PRIMARY KEY INVISIBLE */);`

/** A folder with a copy of `program/`, in which `holdfast` is the given build. */
export function programOn(build) {
  const folder = fs.mkdtempSync(join(tmpdir(), 'holdfast-program-'))
  fs.cpSync(new URL('program', import.meta.url), folder, { recursive: true })
  fs.mkdirSync(join(folder, 'node_modules'))
  fs.symlinkSync(build, join(folder, 'node_modules/holdfast'))
  const modules = join(build, 'node_modules')
  for (const name of fs.readdirSync(modules).filter((one) => one !== 'holdfast')) {
    fs.symlinkSync(join(modules, name), join(folder, 'node_modules', name))
  }
  return folder
}

/** @returns the facts for a reader, or what was read. */
export async function runProgram(build, mode, store, request = {}) {
  const folder = programOn(build)
  const { engine, address } = store
  const file = join(folder, 'request.json')
  fs.writeFileSync(file, JSON.stringify({ engine, address, ...request }))
  const args = [join(folder, 'main.mjs'), mode, file]
  try {
    const env = environmentOf(build)
    return JSON.parse((await promisify(execFile)(process.execPath, args, { env })).stdout)
  } catch (error) {
    throw new Error(`${mode} on ${engine} failed:\n${error.stderr ?? error}`)
  } finally {
    fs.rmSync(folder, { recursive: true })
  }
}

/**
 * Lets a build fill the store.
 * @param release the number of the build, such as `'0.2'`. It writes the kinds that it has.
 * @param webhookPort the receiver's port is stored, so it is fixed: below 32768, and unique among tests that run at once.
 * @param options of the driver, for the writer and the reader.
 */
export async function writeStore(build, store, release, webhookPort, options) {
  if (['sqlite', 'postgres', 'mariadb', 'mysql'].includes(store.engine)) {
    const command = [commandOf(build), 'tables', store.engine]
    await runSql(store, appTables + execFileSync(process.execPath, command, { encoding: 'utf8' }))
  }
  const facts = await runProgram(build, 'write', store, { release, webhookPort, options })
  return { facts, options, writtenAtMs: Date.now() }
}
