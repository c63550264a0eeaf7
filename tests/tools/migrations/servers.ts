/** Postgres, MariaDB and MySQL behind one interface. Each test gets a database of its own on a shared server. */
import { execFileSync, spawnSync } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import mysql from 'mysql2/promise'
import pg from 'pg'
import { afterAll, beforeAll, onTestFinished } from 'vitest'
import { mariadb } from '../../../src/api/drivers/mariadb.ts'
import { postgres } from '../../../src/api/drivers/postgres.ts'
import { enginePath } from '../../../src/testing/engines/availability.ts'
import { newStore, runSql } from '../../golden/stores.mjs'

export const sqlEngines = ['postgres', 'mariadb', 'mysql'] as const

export function driverAt(engine, url, options?) {
  const pool =
    engine === 'postgres' ? new pg.Pool({ connectionString: url }) : mysql.createPool(url)
  onTestFinished(() => pool.end())
  return (engine === 'postgres' ? postgres : mariadb)(pool, options)
}

/** Runs a script with the engine's own command-line client. */
function client(engine, url, input) {
  const { hostname, port, username, pathname } = new URL(url)
  const [program, ...args] =
    engine === 'postgres'
      ? ['psql', '-X', '-q', '-v', 'ON_ERROR_STOP=1', url]
      : [
          engine === 'mysql' ? enginePath('mysql').replace(/d$/, '') : 'mariadb',
          '--no-defaults',
          '-h',
          hostname,
          '-P',
          port,
          '-u',
          username,
          pathname.slice(1),
        ]
  execFileSync(program, args, { input })
}

export function databasesOn(engine) {
  let server: Awaited<ReturnType<typeof newStore>>
  let count = 0
  beforeAll(async () => {
    server = await newStore(engine)
  })
  afterAll(() => server.stop())
  return async () => {
    count += 1
    const [name, role] = [`shop${count}`, `service${count}`]
    const url = Object.assign(new URL(server.address.url), { pathname: name }).href
    const store = { engine, address: { ...server.address, url } }
    const sql = (text) => runSql(store, text)
    await runSql(server, `CREATE DATABASE ${name}`)
    if (engine === 'postgres') {
      await sql(`CREATE ROLE ${role} LOGIN; REVOKE ALL ON SCHEMA public FROM PUBLIC;
        ALTER DEFAULT PRIVILEGES REVOKE EXECUTE ON FUNCTIONS FROM PUBLIC`)
    } else {
      await sql(`CREATE USER ${role}@'127.0.0.1' IDENTIFIED BY 'hunter2'`)
    }
    const serviceUrl = Object.assign(new URL(url), {
      username: role,
      password: 'hunter2',
      search: engine === 'mysql' ? 'allowPublicKeyRetrieval=true' : '',
    }).href
    return {
      ...store,
      url,
      sql,
      role: engine === 'postgres' ? role : `${role}@127.0.0.1`,
      service: { engine, url: serviceUrl, address: { ...store.address, url: serviceUrl } },
      script: (input) => client(engine, url, input),
    }
  }
}

export function holdfastCommand(args, env = {}) {
  const main = fileURLToPath(new URL('../../../dist/tools/cli/main.js', import.meta.url))
  const { status, stdout, stderr } = spawnSync(process.execPath, [main, ...args], {
    encoding: 'utf8',
    timeout: 120_000,
    env: { ...process.env, ...env },
  })
  return { status, stdout, stderr }
}
