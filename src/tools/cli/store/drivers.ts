/**
 * The driver for a URL on the command line. No message repeats the URL, which may hold a password.
 */
import type { Driver } from '../../../core/ports/driver.ts'

export interface UrlOptions {
  readonly schema?: string | undefined
  readonly migrate?: boolean
}

type DriverFactory = (url: string, options: UrlOptions) => Promise<Driver<never>>

const postgres: DriverFactory = async (url, options) =>
  (await import('../../../drivers/postgres/driver.ts')).postgres(url, options)
const mysql: DriverFactory = async (url, { migrate = true }) =>
  (await import('../../../drivers/mysql/driver.ts')).mysql(url, { migrate })
const mariadb: DriverFactory = async (url, { migrate = true }) =>
  (await import('../../../drivers/mariadb/driver.ts')).mariadb(url, { migrate })
const redis: DriverFactory = async (url, { migrate = true }) =>
  (await import('../../../drivers/redis/driver.ts')).redis(url, { migrate })
const rabbitmq: DriverFactory = async (url) =>
  (await import('../../../drivers/rabbitmq/driver.ts')).rabbitmq(url)
const nats: DriverFactory = async (url) =>
  (await import('../../../drivers/nats/driver.ts')).nats(url)

const servers = { postgres, postgresql: postgres, mysql, mariadb, redis, rediss: redis }
const brokers = { amqp: rabbitmq, amqps: rabbitmq, nats }

export const schemeOf = (url: string): string | undefined =>
  /^([\w+]+):\/\//.exec(url)?.[1]?.toLowerCase()

const byScheme =
  (drivers: Readonly<Record<string, DriverFactory>>) =>
  (url: string, options: UrlOptions = {}): Promise<Driver<never>> | undefined =>
    new Map(Object.entries(drivers)).get(schemeOf(url) ?? '')?.(url, options)

/** `undefined` unless it is the URL of a SQL server or of Redis. */
export const serverDriver: ReturnType<typeof byScheme> = byScheme(servers)
export const brokerDriver: ReturnType<typeof byScheme> = byScheme(brokers)
