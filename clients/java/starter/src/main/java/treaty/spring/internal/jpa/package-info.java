/** The persistence contexts that outlive a block, as under open-in-view. This package is not part of the API. */
package treaty.spring.internal.jpa;
