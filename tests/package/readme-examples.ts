/** Runs the programs of the README and the tour in a project that has installed the package. Only their addresses are replaced. */
import { execFile } from 'node:child_process'
import { once } from 'node:events'
import { createServer } from 'node:http'
import { promisify } from 'node:util'
import pg from 'pg'
import { expect } from 'vitest'
import { postgresServer } from '../../src/api/testing/engines.ts'
import { read, samples, shown } from '../docs/samples.ts'
import { type Project, userEnvironment } from './installed-package.ts'

const { devDependencies } = JSON.parse(read('package.json'))
export const packagesOfExamples = ['drizzle-orm', 'pg', 'libpg-query'].map(
  (name) => `${name}@${devDependencies[name]}`,
)

export const programsOf = (page) =>
  samples().filter(({ place, language }) => place.startsWith(`${page}:`) && language === 'js')

async function query(url, text) {
  const client = new pg.Client(url)
  await client.connect()
  return (await client.query(text).finally(() => client.end())).rows
}

export async function expectReadmeExamples(app: Project) {
  await using postgres = await postgresServer()
  const urlOf = (name) => new URL(name, postgres.url).href
  for (const name of ['a', 'b']) {
    await query(postgres.url, `create database ${name}`)
    await query(urlOf(name), 'create table orders (user_id int)')
  }
  await query(
    urlOf('a'),
    `create table products (sku text primary key, cents int); insert into products values ('soap', 450)`,
  )
  const requests = []
  const services = createServer((request, response) => {
    const { pathname, searchParams } = new URL(request.url, 'http://service')
    requests.push(`${searchParams.get('op')} ${pathname}`)
    response.end()
  }).listen(0, '127.0.0.1')
  await once(services, 'listening')
  try {
    for (const program of ['README.md', 'docs/tour.md'].flatMap(programsOf)) {
      const code = program.code
        .replaceAll('http://', `http://127.0.0.1:${services.address().port}/`)
        .replace(/postgres:\/\/db-(\w)\/shop/g, (_, name) => urlOf(name))
      app.write({ 'example.mjs': code })
      const { stdout, stderr } = await promisify(execFile)(process.execPath, ['example.mjs'], {
        cwd: app.folder,
        env: userEnvironment,
      })
      expect({ stdout, stderr }).toEqual({ stdout: `${shown(program)}\n`, stderr: '' })
    }
  } finally {
    services.close()
  }
  expect(requests.sort()).toEqual([
    'confirm /billing/charge',
    'confirm /stock/reserve',
    'try /billing/charge',
    'try /stock/reserve',
  ])
  for (const name of ['a', 'b'])
    expect(await query(urlOf(name), 'select from orders'), name).not.toEqual([])
}
