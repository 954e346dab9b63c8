openapi: 3.1.0
paths:
  /x:
    post:
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: '#/components/schemas/Order'}
components:
  schemas:
    Order:
      type: object
      required: [id, currency, customer, address, items]
      properties:
        id: {type: string, format: uuid}
        currency: {type: string, enum: [EUR, USD, GBP]}
        status: {type: string, enum: [placed, paid, shipped]}
        gift: {type: boolean}
        customer:
          type: object
          required: [name]
          properties:
            name: {type: string, maxLength: 100}
            phone: {type: string}
            language: {type: string}
        address:
          type: object
          required: [street, city, zip, country]
          properties:
            street: {type: string}
            city: {type: string}
            zip: {type: string, pattern: '^[0-9]{5}$'}
            country: {type: string}
        items:
          type: array
          minItems: 1
          items: {$ref: '#/components/schemas/Item'}
        tags: {type: array, items: {type: string}}
        note: {type: string, maxLength: 2000}
    Item:
      type: object
      required: [sku, count, price]
      properties:
        sku: {type: string}
        name: {type: string}
        count: {type: integer, minimum: 1}
        price: {type: number, minimum: 0}
