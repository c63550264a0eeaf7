export function requirePackage(name: '@nestjs/common' | '@nestjs/core' | 'rxjs'): {
  readonly loaded?: unknown
  readonly cause?: unknown
}
