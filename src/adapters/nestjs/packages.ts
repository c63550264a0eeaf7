/**
 * Lazy loading of the application's NestJS. It is synchronous, because decorators are.
 */

import { ConfigurationError } from '../../core/errors/errors.ts'
import { requirePackage } from './require-package.cjs'

interface Packages {
  readonly '@nestjs/common': typeof import('@nestjs/common')
  readonly '@nestjs/core': typeof import('@nestjs/core')
  readonly rxjs: typeof import('rxjs')
}

export function load<Name extends keyof Packages>(name: Name): Packages[Name] {
  const { loaded, cause } = requirePackage(name)
  if (loaded !== undefined) return loaded as Packages[Name]
  throw new ConfigurationError(`holdfast/nestjs cannot load "${name}"; npm install ${name}`, {
    cause,
  })
}
