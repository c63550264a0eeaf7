/** NestJS: a login, orders that are limited and take effect once, and one report a night for all replicas. */
import { Controller, Module, Post } from '@nestjs/common'
import { NestFactory } from '@nestjs/core'
import { Cron, ScheduleModule } from '@nestjs/schedule'
import type { RequestSession, RequestValues } from 'holdfast/nestjs'
import * as holdfast from 'holdfast/nestjs'
import { charges, checkoutLimit, logins, node, port, sell } from './shop.mjs'

const { Deadline, HoldfastModule, Idempotent, Limited, RequestValue, RunOnce } = holdfast
type Login = { userId: string }
const userOf = (req: { holdfast: RequestValues<Login> }) => req.holdfast.session.require().userId

@Controller()
@Deadline({ timeoutMs: 30_000 })
class Shop {
  @Post('login')
  login(@RequestValue('session') session: RequestSession<Login>) {
    return session.create({ userId: 'ann' }) // a real login checks a password
  }
  @Post('orders')
  @Idempotent(charges)
  @Limited(checkoutLimit, userOf)
  order(@RequestValue('requestId') id: string) {
    return sell(id)
  }
  @RunOnce('report')
  @Cron('0 3 * * *', { timeZone: 'Europe/Berlin' })
  report() {
    console.error('one replica writes the report')
  }
}

const imports = [ScheduleModule.forRoot(), HoldfastModule.forRoot({ node, sessions: logins })]
@Module({ imports, controllers: [Shop] })
class Application {}

const app = await NestFactory.create(Application, { logger: ['error'] })
await app.enableShutdownHooks([], { useProcessExit: true }).listen(port, '127.0.0.1')
console.log(await app.getUrl())
