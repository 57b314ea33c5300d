/** The starter's implementation. It is not part of the API, and can change in any release. */
package treaty.spring.internal;
