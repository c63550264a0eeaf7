/** The method decorators in a NestJS application, on the platform that its argument names. It is compiled with type checks. */
import 'reflect-metadata'
import assert from 'node:assert/strict'
import { setTimeout } from 'node:timers/promises'
import {
  Controller,
  Get,
  HttpCode,
  Inject,
  Injectable,
  Module,
  NotFoundException,
  Param,
  Post,
  Scope,
} from '@nestjs/common'
import { NestFactory, REQUEST } from '@nestjs/core'
import { ExpressAdapter } from '@nestjs/platform-express'
import { FastifyAdapter } from '@nestjs/platform-fastify'
import { holdfast } from 'holdfast'
import { Cached, CacheEvict, Guarded, HoldfastModule, Locked } from 'holdfast/nestjs'
import { retry } from 'holdfast/resilience'

const platform = String(process.argv[2])
const counts = new Map<string, number>()
let loads = 0

@Injectable({ scope: Scope.REQUEST })
class Stock {
  constructor(@Inject(REQUEST) private readonly request: { headers: { tenant: string } }) {}

  path(sku: string): string {
    return `${this.request.headers.tenant}/${sku}`
  }

  @Cached('stock', {
    freshMs: 600_000,
    key(sku) {
      return this.path(sku)
    },
  })
  async count(sku: string) {
    loads += 1
    return { tenant: this.request.headers.tenant, count: counts.get(this.path(sku)) ?? 0 }
  }

  @Locked('stock', { key: (sku) => sku })
  @CacheEvict('stock', {
    key(sku) {
      return this.path(sku)
    },
  })
  async add(sku: string, quantity: number) {
    const before = counts.get(this.path(sku)) ?? 0
    await setTimeout(5)
    counts.set(this.path(sku), before + quantity)
  }
}

const supplier = { rules: [retry({ attemptsMax: 2, idempotent: true })] }

@Controller()
class Shop {
  constructor(private readonly stock: Stock) {}

  @Get('stock/:sku')
  count(@Param('sku') sku: string) {
    return this.stock.count(sku)
  }

  @Post('stock/:sku')
  @Guarded('supplier', supplier)
  @HttpCode(202)
  add(@Param('sku') sku: string) {
    return this.stock.add(sku, 1)
  }

  @Guarded('supplier', { ...supplier, fallback: (_, sku) => `no date for ${sku}` })
  @Get('dates/:sku')
  async date(@Param('sku') sku: string): Promise<string> {
    throw sku === 'unknown' ? new NotFoundException() : new Error('the supplier is down')
  }
}

export class Mistakes {
  // @ts-expect-error An object is no key.
  @Cached('orders', { freshMs: 1, key: (order) => order })
  async object(_order: { id: string }) {}

  // @ts-expect-error The key has other parameters than the method.
  @Locked('orders', { key: (id: number) => id })
  async mismatch(_id: string) {}

  // @ts-expect-error The method returns no promise.
  @Locked('orders', { key: () => 'all' })
  synchronous() {}
}

@Module({
  imports: [HoldfastModule.forRoot({ node: holdfast({ namespace: platform, observe: [] }) })],
  controllers: [Shop],
  providers: [Stock],
})
class Application {}

const adapter = platform === 'fastify' ? new FastifyAdapter() : new ExpressAdapter()
const app = await NestFactory.create(Application, adapter, { logger: ['error'] })
await app.listen(0, '127.0.0.1')
const url = await app.getUrl()
const call = (path: string, tenant = 'ann', method = 'GET') =>
  fetch(url + path, { method, headers: { tenant, connection: 'close' } })
const read = (...tenants: string[]) =>
  Promise.all(tenants.map(async (tenant) => (await call('/stock/soap', tenant)).json()))

const ann = { tenant: 'ann', count: 0 }
const bob = { tenant: 'bob', count: 0 }
assert.deepEqual(await read('ann', 'bob', 'ann', 'bob'), [ann, bob, ann, bob])
assert.equal(loads, 2)

const added = await Promise.all([1, 2, 3, 4].map(() => call('/stock/soap', 'ann', 'POST')))
assert.deepEqual(new Set(added.map(({ status }) => status)), new Set([202]))
assert.deepEqual(await read('ann', 'bob'), [{ ...ann, count: 4 }, bob])
assert.equal(loads, 3)

assert.equal(await (await call('/dates/soap')).text(), 'no date for soap')
assert.equal((await call('/dates/unknown')).status, 404)
assert.equal((await call('/readyz')).status, 200)
await app.close()
process.stdout.write('passed\n')
