/**
 * Property tests draw the same values in every run. `npm run test:search` sets `HOLDFAST_PROPERTY_SEED` to a new seed.
 */
import { env } from 'node:process'
import { configureGlobal } from 'fast-check'

configureGlobal({ seed: Number(env.HOLDFAST_PROPERTY_SEED ?? 1) })
