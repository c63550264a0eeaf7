/** Servers, nodes and plain connections that end with their suite or test. */
import { holdfast } from 'holdfast'
import { mariadb } from 'holdfast/drivers/mariadb'
import { mysql } from 'holdfast/drivers/mysql'
import { postgres } from 'holdfast/drivers/postgres'
import { redis } from 'holdfast/drivers/redis'
import { sqlite } from 'holdfast/drivers/sqlite'
import { mariadbServer, mysqlServer, postgresServer, redisServer } from 'holdfast/testing/engines'
import { createConnection } from 'mysql2/promise'
import pg from 'pg'
import { afterAll, beforeAll, onTestFinished } from 'vitest'

export const drivers = { postgres, mariadb, mysql, redis, sqlite }
const servers = {
  postgres: postgresServer,
  mariadb: mariadbServer,
  mysql: mysqlServer,
  redis: redisServer,
}
let namespaces = 0
export const newNamespace = () => `case-${++namespaces}`

export function nodeOn(engine: string, url: string, namespace = newNamespace()) {
  const events = []
  const observe = [{ event: (event, fields) => void events.push({ event, ...fields }) }]
  const node = holdfast({ namespace, otherwise: drivers[engine](url), observe })
  onTestFinished(() => node.stop({ drainMs: 0 }))
  return { node, events: (name: string) => events.filter(({ event }) => event === name) }
}

export async function connect(engine: string, url: string) {
  const tx = engine === 'postgres' ? new pg.Client(url) : await createConnection(url)
  if (tx instanceof pg.Client) await tx.connect()
  onTestFinished(() => tx.on('error', () => {}).end())
  return tx as pg.Client
}

export function serverOf(engine: string): { url: string } {
  const found = { url: '' }
  let server: { url: string; stop(): unknown }
  beforeAll(async () => {
    server = await servers[engine]()
    found.url = server.url
  })
  afterAll(() => server?.stop())
  return found
}
