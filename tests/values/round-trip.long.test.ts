import { builtRelease, previousRelease } from '../golden/stores.mjs'
import { testRoundTrips } from './round-trip.ts'

const engines = [
  'sqlite',
  'postgres',
  'redis',
  'mariadb',
  'mysql',
  'memcached',
  'rabbitmq',
  'nats',
  'kafka',
] as const
const readerBuild = () => builtRelease(previousRelease)

for (const engine of engines) {
  for (const isEncrypted of [false, true]) {
    testRoundTrips({ engine, isEncrypted, runs: 20 })
    testRoundTrips({ engine, isEncrypted, runs: 20, readerBuild })
  }
}
