package shop;

import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.dao.DuplicateKeyException;
import org.springframework.http.ResponseEntity;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RestController;
import treaty.RefusedException;
import treaty.UnknownOutcomeException;

@RestController
class Orders {
    @Autowired Checkout checkout;

    @PostMapping("/buy")
    ResponseEntity<String> buy(String id, String buyer, String item) {
        try {
            checkout.buy(id, buyer, item);
            return ResponseEntity.ok("bought");
        } catch (DuplicateKeyException repeated) {
            return ResponseEntity.ok("already bought");
        } catch (RefusedException refusal) {
            return ResponseEntity.status(409).body("declined: " + refusal.code());
        } catch (UnknownOutcomeException unknown) {
            return ResponseEntity.accepted().body("pending");
        }
    }
}
