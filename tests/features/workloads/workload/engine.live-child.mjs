// The `--engine` of the agents under test: the server at ENGINE_URL.
import { postgres } from 'holdfast/drivers/postgres'
import { redis } from 'holdfast/drivers/redis'

const url = process.env.ENGINE_URL
const quiet = (client) => client.on('error', () => {})

export const otherwise = url.startsWith('redis')
  ? redis(quiet(new (await import('ioredis')).Redis(url)))
  : postgres(quiet(new (await import('pg')).default.Pool({ connectionString: url })))
