/**
 * Lazy loading of the application's NestJS. It is synchronous, because decorators are.
 */
import { createRequire } from 'node:module'
import { ConfigurationError } from '../../errors.ts'

interface Packages {
  readonly '@nestjs/common': typeof import('@nestjs/common')
  readonly '@nestjs/core': typeof import('@nestjs/core')
  readonly rxjs: typeof import('rxjs')
}

export function load<Name extends keyof Packages>(name: Name): Packages[Name] {
  try {
    return createRequire(import.meta.url)(name)
  } catch (cause) {
    throw new ConfigurationError(`holdfast/nestjs cannot load "${name}"; npm install ${name}`, {
      cause,
    })
  }
}
