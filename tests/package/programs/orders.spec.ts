/** A test of a NestJS application, as `nest new` sets it up: CommonJS, ts-jest and decorators. */
import 'reflect-metadata'
import { Controller, Inject, Module, Post } from '@nestjs/common'
import { NestFactory } from '@nestjs/core'
import { type HoldfastNode, holdfast } from 'holdfast'
import { lock } from 'holdfast/coordination'
import { Deadline, HOLDFAST_NODE, HoldfastModule } from 'holdfast/nestjs'

@Controller()
class Orders {
  constructor(@Inject(HOLDFAST_NODE) private readonly node: HoldfastNode) {}

  @Post('orders')
  @Deadline({ timeoutMs: 60_000 })
  place(): Promise<string> {
    return lock(this.node, 'orders', { ttlMs: 10_000 }).run('42', () => 'placed')
  }
}

const node = holdfast({ namespace: 'shop' })

@Module({ imports: [HoldfastModule.forRoot({ node })], controllers: [Orders] })
class Application {}

test('places an order under a lock', async () => {
  const app = await NestFactory.create(Application, { logger: false, abortOnError: false })
  await app.listen(0, '127.0.0.1')
  try {
    const response = await fetch(`${await app.getUrl()}/orders`, { method: 'POST' })
    expect(await response.text()).toBe('placed')
  } finally {
    await app.close()
  }
}, 100_000)
