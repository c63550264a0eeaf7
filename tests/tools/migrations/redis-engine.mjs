import { redis } from 'holdfast/drivers/redis'
import { Redis } from 'ioredis'

export const otherwise = redis(new Redis(process.env.REDIS_URL))
