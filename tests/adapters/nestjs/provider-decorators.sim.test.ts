/** `@Cached`, `@CacheEvict`, `@Locked` and `@Guarded` on the providers of NestJS applications, on test nodes. */
import 'reflect-metadata'
import { ForbiddenException, Inject, Injectable, Res, Scope, SetMetadata } from '@nestjs/common'
import { ContextIdFactory, REQUEST } from '@nestjs/core'
import { Test } from '@nestjs/testing'
import { cache, lru } from 'holdfast/data'
import { Cached, CacheEvict, Guarded, HoldfastModule, Locked } from 'holdfast/nestjs'
import { bulkhead, circuitBreaker, retry, timeout } from 'holdfast/resilience'
import { testNode } from 'holdfast/testing'
import { of } from 'rxjs'
import { afterEach, describe, expect, it, vi } from 'vitest'
import { z } from 'zod'

const freshMs = 60_000
const key = (id) => id
const apps = []
afterEach(() => Promise.all(apps.splice(0).map((app) => app.close())))

/** @param methods the decorators of each, from the top. */
function decorate(type, methods) {
  for (const [name, decorators] of Object.entries(methods)) {
    const descriptor = Object.getOwnPropertyDescriptor(type.prototype, name)
    const decorated = Reflect.decorate(decorators, type.prototype, name, descriptor)
    Object.defineProperty(type.prototype, name, decorated)
  }
  return type
}

/** A class whose method `run` has these decorators. */
const providerOf = (decorators, work) =>
  decorate(
    class Service {
      constructor(request) {
        this.request = request
      }
      async run(...args) {
        return work.apply(this, args)
      }
    },
    { run: decorators },
  )

async function compile(...providers) {
  const node = testNode({ observe: [] })
  const imports = [HoldfastModule.forRoot({ node, drainMs: 0 })]
  const app = await Test.createTestingModule({ imports, providers }).compile()
  return { app, node }
}

async function start(...providers) {
  const { app, node } = await compile(...providers)
  await app.init()
  apps.push(app)
  return { app, node }
}

async function startOne(decorators, work) {
  const type = providerOf(decorators, work)
  const { app, node } = await start(type)
  return { service: app.get(type), node }
}

function gate() {
  const opening = {}
  opening.opened = new Promise((resolve) => {
    opening.open = resolve
  })
  return opening
}

class Catalog {
  prices = { soap: 1, tea: 2, milk: 3 }
  reads = []
  async find(sku) {
    this.reads.push(sku)
    return this.prices[sku]
  }
  async total() {
    return (await this.find('soap')) + (await this.find('tea')) + (await this.find('milk'))
  }
  async change(sku, price, error) {
    this.prices[sku] = price
    if (error) throw error
    return 'changed'
  }
  async forget(_skus) {}
  async forgetTag(_tag) {}
  async forgetAll() {}
}
decorate(Catalog, {
  find: [Cached('prices', { key, freshMs, tags: (sku) => [sku === 'soap' ? 'care' : 'food'] })],
  change: [CacheEvict('prices', { key })],
  forget: [CacheEvict('prices', { key })],
  forgetTag: [CacheEvict('prices', { tags: (tag) => [tag] })],
  forgetAll: [CacheEvict('prices', { all: true })],
})

describe('@Cached', () => {
  it('runs the method once for a key, also for calls within the provider', async () => {
    const catalog = (await start(Catalog)).app.get(Catalog)
    expect(await Promise.all([catalog.total(), catalog.total(), catalog.find('tea')])).toEqual([
      6, 6, 2,
    ])
    expect(catalog.reads.sort()).toEqual(['milk', 'soap', 'tea'])
  })

  it('loads and refreshes with the provider and arguments of the request that asks', async () => {
    const options = {
      freshMs,
      staleMs: freshMs,
      near: lru({ entriesMax: 10 }),
      key(id) {
        return `${this.request.tenant}/${id}`
      },
    }
    const type = providerOf([Cached('pages', options)], function (_id, note) {
      return `${this.request.tenant} ${this.request.number} ${note}`
    })
    Inject(REQUEST)(type, undefined, 0)
    Injectable({ scope: Scope.REQUEST })(type)
    const { app, node } = await start(type)
    async function ask(tenant, number) {
      const context = ContextIdFactory.create()
      app.registerRequestByContextId({ tenant, number }, context)
      return (await app.resolve(type, context)).run('home', `note-${number}`)
    }
    const first = ['ann 1 note-1', 'bob 2 note-2']
    expect(await Promise.all([ask('ann', 1), ask('bob', 2)])).toEqual(first)
    await node.advance(freshMs)
    expect(await Promise.all([ask('ann', 3), ask('bob', 4)])).toEqual(first)
    await node.advance(1_000)
    expect([await ask('ann', 5), await ask('bob', 6)]).toEqual(['ann 3 note-3', 'bob 4 note-4'])
  })

  it('stores nothing under the key of arguments that have changed', async () => {
    const options = { key: ({ page }) => page, freshMs, staleMs: freshMs }
    let meanwhile = () => {}
    const { service, node } = await startOne([Cached('pages', options)], async (filter) => {
      await meanwhile()
      return filter.page
    })
    const filter = { page: 1 }
    const early = service.run(filter)
    filter.page = 2
    await expect(early).rejects.toThrow('key of @Cached("pages") of Service.run has changed')
    expect(await service.run(filter)).toBe(2)

    await node.advance(freshMs)
    const refresh = gate()
    meanwhile = () => refresh.opened
    await service.run(filter)
    await node.advance(100)
    filter.page = 3
    refresh.open()
    await node.advance(100)
    expect(await service.run({ page: 2 })).toBe(2)
  })

  it('keeps a Date, and refuses an instance of a class unless a schema rebuilds it', async () => {
    class User {
      name = 'ann'
    }
    const work = (id) => (id === 'date' ? { at: new Date(0) } : { user: new User() })
    const { service } = await startOne([Cached('users', { key, freshMs })], work)
    expect(await service.run('date')).toEqual({ at: new Date(0) })
    await expect(service.run(1)).rejects.toThrow(/the cache "users".* user; return plain data/)

    const user = z.object({ name: z.string() }).transform((row) => Object.assign(new User(), row))
    const schema = z.object({ user })
    const other = await startOne([Cached('users', { key, freshMs, schema })], work)
    expect((await other.service.run(1)).user).toBeInstanceOf(User)
  })

  it('refuses a second method or class for its name, unless that is shared', async () => {
    const subclasses = (options) => {
      const base = providerOf([Cached('rows', { freshMs, ...options })], function () {
        return this.constructor.name
      })
      return [class Users extends base {}, class Products extends base {}]
    }
    const inherited = await compile(...subclasses({ key }))
    await expect(inherited.app.init()).rejects.toThrow('Users.run and Products.run')
    await inherited.node.stop()
    const second = await compile(Catalog, providerOf([Cached('prices', { key, freshMs })], key))
    await expect(second.app.init()).rejects.toThrow('Catalog.find and Service.run')
    await second.node.stop()
    const made = await compile(Catalog, { provide: 'outlet', useFactory: () => new Catalog() })
    await expect(made.app.init()).rejects.toThrow('is on two methods or providers')
    await made.node.stop()
    await start(Catalog, { provide: 'alias', useExisting: Catalog })

    const types = subclasses({
      shared: true,
      key(id) {
        return `${this.constructor.name}/${id}`
      },
    })
    const { app } = await start(...types)
    for (const type of types) expect(await app.get(type).run(1)).toBe(type.name)
  })

  it('refuses a handler that responds by itself', () => {
    const decorators = [Cached('pages', { key, freshMs }), (type, name) => Res()(type, name, 1)]
    expect(() => providerOf(decorators, key)).toThrow('@Res()')
  })

  it('passes an error on, and does not cache it', async () => {
    const error = new ForbiddenException()
    const work = vi.fn().mockRejectedValueOnce(error).mockResolvedValue('page')
    const { service } = await startOne([Cached('pages', { key, freshMs })], work)
    await expect(service.run(1)).rejects.toBe(error)
    expect(await service.run(1)).toBe('page')
  })
})

describe('@CacheEvict', () => {
  it.each([
    ['forget', ['soap', 'milk'], ['soap', 'milk']],
    ['forgetTag', 'food', ['tea', 'milk']],
    ['forgetAll', undefined, ['soap', 'tea', 'milk']],
  ])('removes what %s names', async (method, argument, reloaded) => {
    const catalog = (await start(Catalog)).app.get(Catalog)
    await catalog.total()
    catalog.reads = []
    await catalog[method](argument)
    await catalog.total()
    expect(catalog.reads).toEqual(reloaded)
  })

  it('removes the entry after the method, also if that fails, and before init()', async () => {
    const { app } = await compile(Catalog)
    apps.push(app)
    const catalog = app.get(Catalog)
    expect(await catalog.change('soap', 5)).toBe('changed')
    expect(await catalog.find('soap')).toBe(5)
    await expect(catalog.change('soap', 7, new Error('halfway'))).rejects.toThrow('halfway')
    expect(await catalog.find('soap')).toBe(7)
  })

  it('must be inside a lock, whose next holder may read the cache', () => {
    const decorators = [CacheEvict('prices', { key }), Locked('prices', { key })]
    expect(() => providerOf(decorators, key)).toThrow('put @Locked above it')
  })

  it('needs a cache, which may be a plain one or that of a mocked class', async () => {
    const type = providerOf([CacheEvict('prices', { key })], () => {})
    const lonely = await compile(type)
    await expect(lonely.app.init()).rejects.toThrow('@CacheEvict("prices") names no cache')
    await lonely.node.stop()
    await start(type, { provide: Catalog, useValue: {} })

    const { app, node } = await compile(type)
    const prices = cache(node, 'prices', { freshMs })
    apps.push(await app.init())
    await prices.set('soap', 1)
    await app.get(type).run('soap')
    expect(await prices.get('soap')).toBeUndefined()
  })
})

describe('@Locked', () => {
  it('excludes calls with the same key, for at most waitMs', async () => {
    const { service } = await startOne([Locked('order', { key, waitMs: 0 })], (_, work) => work())
    const inner = (id) => () => service.run(id, () => 'entered').catch((error) => error.code)
    expect(await service.run(1, inner(1))).toBe('busy')
    expect(await service.run(1, inner(2))).toBe('entered')
  })

  it('lets a nested call enter with reentrant', async () => {
    const locked = Locked('order', { key, reentrant: true })
    const { service } = await startOne([locked], (_, work) => work())
    expect(await service.run(1, () => service.run(1, () => 'entered'))).toBe('entered')
  })
})

describe('@Guarded', () => {
  const breaker = circuitBreaker({ failureShareMax: 0.5, openMs: 60_000, count: 2, callsMin: 2 })
  const codeOf = (call) => call.catch((error) => error.code ?? error.message)

  it('gives each key its own circuit', async () => {
    const { service } = await startOne([Guarded('hosts', { key, rules: [breaker] })], (host) =>
      host === 'down' ? Promise.reject(new Error('refused')) : 'ok',
    )
    const results = []
    for (const host of ['down', 'down', 'down', 'up']) results.push(await codeOf(service.run(host)))
    expect(results).toEqual(['refused', 'refused', 'circuit-open', 'ok'])
  })

  it('keeps 1,000 keys, and forgets only idle ones', async () => {
    const rules = [bulkhead({ concurrency: 1, waitMs: 0 })]
    const { service } = await startOne([Guarded('hosts', { key, rules })], (_, result) => result)
    const { open, opened } = gate()
    const busy = Array.from({ length: 999 }, (_, id) => service.run(id, opened))
    for (const id of ['a', 'b']) expect(await service.run(id, 'ok')).toBe('ok')
    expect(await codeOf(service.run(0, 'ok'))).not.toBe('ok')
    busy.push(service.run('c', opened))
    await expect(service.run('d')).rejects.toThrow('1000 other keys of the policy "hosts"')
    open()
    await Promise.all(busy)
  })

  it("gives the fallback the arguments, but never the caller's own error", async () => {
    const rules = [retry({ attemptsMax: 3, idempotent: true }), breaker]
    const fallback = (error, id) => `${id}: ${error.message}`
    const forbidden = new ForbiddenException()
    const work = vi.fn().mockRejectedValue(forbidden)
    const { service } = await startOne([Guarded('bank', { rules, fallback })], work)
    for (const id of [1, 2, 3]) await expect(service.run(id)).rejects.toBe(forbidden)
    expect(work).toHaveBeenCalledTimes(3)

    const other = await startOne([Guarded('bank', { rules: [breaker], fallback })], work)
    work.mockRejectedValue(new Error('down'))
    expect(await other.service.run(4)).toBe('4: down')
  })
})

describe('a timeout', () => {
  const timed = Guarded('stock', { rules: [timeout({ timeoutMs: 1_000 })], fallback: () => 'late' })

  it('must not be below a lock, an eviction or a cache that would store its fallback', () => {
    const others = [Locked('a', { key }), CacheEvict('a', { key }), Cached('a', { key, freshMs })]
    for (const above of others)
      expect(() => providerOf([above, timed], key)).toThrow('put @Guarded above it')
  })

  it('ends the wait for a lock, while the method keeps it and evicts at its end', async () => {
    const { open, opened } = gate()
    const work = vi.fn(() => opened)
    const type = providerOf([timed, Locked('stock', { key }), CacheEvict('prices', { key })], work)
    const { app, node } = await start(type, Catalog)
    const calls = Promise.all([1, 2, 3].map(() => app.get(type).run('soap')))
    await node.advance(2_000)
    expect(await calls).toEqual(['late', 'late', 'late'])
    const catalog = app.get(Catalog)
    await catalog.find('soap')
    catalog.prices.soap = 9
    open()
    await node.advance(2_000)
    expect(work).toHaveBeenCalledTimes(1)
    expect(await catalog.find('soap')).toBe(9)
  })
})

describe.each([
  ['@Cached', (options) => Cached('prices', { freshMs, ...options })],
  ['@CacheEvict', (options) => CacheEvict('plain', options)],
  ['@Locked', (options) => Locked('prices', options)],
  ['@Guarded', (options) => Guarded('prices', { rules: [retry({ attemptsMax: 1 })], ...options })],
])('%s', (kind, decorator) => {
  const plain = providerOf([Cached('plain', { key, freshMs })], () => {})

  it('keeps the name of the method, and the metadata above and below', () => {
    const decorators = [SetMetadata('above', 1), decorator({ key }), SetMetadata('below', 2)]
    const { run } = providerOf(decorators, key).prototype
    expect(['above', 'below'].map((name) => Reflect.getMetadata(name, run))).toEqual([1, 2])
    expect(run.name).toBe('run')
  })

  it('refuses an invalid key before the method, and an Observable', async () => {
    const work = vi.fn((id) => (id === 'stream' ? of(1) : id))
    const type = providerOf([decorator({ key })], work)
    const service = (await start(type, plain)).app.get(type)
    for (const invalid of [{ id: 1 }, undefined, 1.5, `user/${{ id: 1 }}`]) {
      await expect(service.run(invalid)).rejects.toMatchObject({
        outcome: 'invalid',
        message: expect.stringMatching(`^key of ${kind}.* of Service.run is `),
      })
    }
    expect(work).not.toHaveBeenCalled()
    await expect(service.run('stream')).rejects.toThrow('lastValueFrom')
    expect(await service.run(7)).toBe(7)
  })

  it('refuses wrong options before the start', async () => {
    expect(() => decorator({ key: 'id' })).toThrow(`key of ${kind}`)
    const misspelled = async () => compile(providerOf([decorator({ key, colour: 1 })], key))
    await expect(misspelled()).rejects.toThrow('has no option "colour"')
  })
})

it('finds the node of its own application, for every kind of provider', async () => {
  class Outlet extends Catalog {}
  class Transient extends Catalog {}
  Injectable({ scope: Scope.TRANSIENT })(Transient)
  const one = await start({ provide: 'made', useFactory: async () => new Outlet() })
  const transient = await start(Transient)
  const other = await start(Outlet)
  other.app.get(Outlet).prices.soap = 9
  expect(await one.app.get('made').find('soap')).toBe(1)
  expect(await (await transient.app.resolve(Transient)).find('soap')).toBe(1)
  expect(await other.app.get(Outlet).find('soap')).toBe(9)
  await expect(new Catalog().find('soap')).rejects.toThrow('of Catalog.find has no node')
  const withoutModule = Test.createTestingModule({ providers: [Catalog] }).compile()
  await expect(withoutModule).rejects.toThrow('holdfast.node')
})
