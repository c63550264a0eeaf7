/** Each library accepts its store without a cast. */
import type { RateLimitPluginOptions } from '@fastify/rate-limit'
import type { ThrottlerStorage } from '@nestjs/throttler'
import type { Store } from 'express-rate-limit'
import {
  expressRateLimitStore,
  fastifyRateLimitStore,
  throttlerStorage,
} from '../../../src/api/stores.ts'
import type { HoldfastNode } from '../../../src/core/ports/node.ts'

declare const node: HoldfastNode

export const express: Store = expressRateLimitStore(node, 'api')
export const fastify: RateLimitPluginOptions = { store: fastifyRateLimitStore(node, 'api') }
export const nest: ThrottlerStorage = throttlerStorage(node, 'api')
